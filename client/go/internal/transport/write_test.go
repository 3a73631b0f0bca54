// The parts of a write that need no node.

package transport

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"groupcache.example/client/go/internal/cachepb"
)

func TestATimeAllowsForASlowClockAtTheNode(t *testing.T) {
	var clocks nodeClocks
	now := time.Now()
	clocks.record(&cachepb.NodeTime{Process: 7, Milliseconds: 1000}, now)
	reached := clocks.reachedBy(now.Add(64 * time.Second))
	if len(reached) != 1 || reached[0].Process != 7 || reached[0].Milliseconds != 64_000 {
		t.Errorf("got %v", reached)
	}
}

func TestTheProcessesThatAnsweredLastAreRememberedOnceEach(t *testing.T) {
	var clocks nodeClocks
	now := time.Now()
	for process := range uint64(100) {
		clocks.record(&cachepb.NodeTime{Process: process}, now)
	}
	clocks.record(&cachepb.NodeTime{Process: 50}, now)
	reached := clocks.reachedBy(now)
	if len(reached) != maxProcesses || reached[0].Process != 36 || reached[maxProcesses-1].Process != 50 {
		t.Errorf("got %v", reached)
	}
}

func TestAWriteWaitsOnlyForAbandonedWritesOfItsKeys(t *testing.T) {
	a := AsBytes([]string{"a"})
	b := AsBytes([]string{"b"})
	now := time.Now()
	expiry := now.Add(time.Second)
	for _, c := range []struct {
		abandoned, later [][]byte
		waits            bool
	}{{a, a, true}, {a, b, false}, {a, nil, true}, {nil, b, true}} {
		var writes abandonedWrites
		writes.add(c.abandoned, expiry, now)
		if waits := writes.expiry(c.later, now).After(now); waits != c.waits {
			t.Errorf("%q after %q: waits is %v", c.later, c.abandoned, waits)
		}
		if writes.expiry(c.later, expiry).After(expiry) {
			t.Errorf("%q after %q waits beyond the expiry", c.later, c.abandoned)
		}
	}
}

func TestExpiredAttemptsAreForgottenWhileOthersKeepComing(t *testing.T) {
	var writes abandonedWrites
	now := time.Now()
	for number := range 100_000 {
		now = now.Add(time.Millisecond)
		writes.add(AsBytes([]string{fmt.Sprint(number)}), now.Add(time.Second), now)
	}
	if len(writes.byKey) > 2*minPruned {
		t.Errorf("%d keys are remembered", len(writes.byKey))
	}
}

func TestTheNextAttemptOfARemoveManyHasOnlyTheRemainingKeys(t *testing.T) {
	request := &cachepb.RemoveManyRequest{Keys: AsBytes([]string{"a", "b", "c"})}
	w := &write{request: request}
	w.keepRemaining(nil)
	w.keepRemaining([]uint32{2, 0})
	if !slices.EqualFunc(request.Keys, AsBytes([]string{"c", "a"}), slices.Equal) {
		t.Errorf("got %q", request.Keys)
	}
}
