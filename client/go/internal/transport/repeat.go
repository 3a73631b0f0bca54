// Repeats failed removals in the background, and once more at Close. docs/design/resent-writes.md states the rules, A5
// to A8.

package transport

import (
	"context"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"

	"groupcache.example/client/go/internal/cachepb"
)

const (
	minRepeatBackoff = 100 * time.Millisecond
	maxRepeatBackoff = 2 * time.Second

	// MaxKeyBytes is the highest limit that a group can have. Tags and prefixes are shorter.
	MaxKeyBytes = 8192
)

var mayNotKnowGroup = &Failure{Code: codes.Unavailable, Message: "the node may not know its groups yet"}

// Keep has the removal of these keys, tags or prefixes repeated, if its call has failed for a reason that can pass.
func (t *Transport) Keep(failure *Failure, removal Removal, names ...string) {
	if failure == nil || failure.isPermanent() || t.pool.config.DisableRepeatedRemovals {
		return
	}
	for _, name := range names {
		if len(name) <= MaxKeyBytes {
			t.pending.add(removal, name)
		}
	}
}

// PendingRemovals returns the number of removals that wait for a repeat.
func (t *Transport) PendingRemovals() int {
	return t.pending.len()
}

// LostRemovals returns the number of removals that have been given up so far.
func (t *Transport) LostRemovals() uint64 {
	return t.pending.lostCount()
}

// repeatRemovals runs until ctx ends, and then makes the last attempt.
func (t *Transport) repeatRemovals(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-t.pending.added:
			t.repeatUntilEmpty(ctx)
		}
	}
	t.repeatLastTime()
}

func (t *Transport) repeatUntilEmpty(ctx context.Context) {
	backoff := minRepeatBackoff
	for t.pending.len() > 0 && ctx.Err() == nil {
		sleep(ctx, backoff/2+rand.N(backoff/2))
		backoff = min(2*backoff, maxRepeatBackoff)
		if t.Connections() == 0 {
			t.awaitConnection(ctx)
			backoff = minRepeatBackoff
		}
		for t.pending.len() > 0 && t.repeatNext(ctx) {
			backoff = minRepeatBackoff
		}
	}
}

func (t *Transport) repeatLastTime() {
	if t.pending.len() == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), t.pool.config.WriteTimeout)
	defer cancel()
	// The outage may have ended since the pool last tried to connect.
	connecting, stopConnecting := context.WithTimeout(ctx, reconnectGrace)
	defer stopConnecting()
	t.awaitConnection(connecting)
	for range t.pending.len() {
		t.repeatNext(ctx)
	}
}

func (t *Transport) awaitConnection(ctx context.Context) {
	for table := t.pool.table.Load(); len(table.connections) == 0; table = t.pool.table.Load() {
		select {
		case <-ctx.Done():
			return
		case <-table.replaced:
		}
	}
}

// repeatNext reports whether a node has given a final answer.
func (t *Transport) repeatNext(ctx context.Context) bool {
	removal := t.pending.begin()
	failure := t.repeat(ctx, removal)
	// These two mean a key-value group, or a name that no entry can have. Nothing is lost then.
	isSettled := failure == nil || failure == refused || (failure.isPermanent() && failure.Code == codes.InvalidArgument)
	if !isSettled && failure.isPermanent() {
		t.pending.lose(1, repeatRefused, "group", removal.group, "error", failure.Message)
		isSettled = true
	}
	t.pending.end(isSettled)
	return isSettled
}

// repeat sends each key by itself. RemoveMany cannot state a version.
func (t *Transport) repeat(ctx context.Context, r pendingRemoval) *Failure {
	name := []byte(r.name)
	to := routeOf(r.name)
	var w *write
	switch r.kind {
	case RemovedTag:
		return t.RemoveMatching(ctx, &cachepb.RemoveMatchingRequest{Group: r.group, Tags: []string{r.name}})
	case RemovedPrefix:
		return t.RemoveMatching(ctx, &cachepb.RemoveMatchingRequest{Group: r.group, Prefixes: [][]byte{name}})
	case RemovedKey:
		w = newRemove(&cachepb.RemoveRequest{Group: r.group, Key: name, SourceVersion: &r.sourceVersion})
	case SetKey:
		w = newSet(&cachepb.SetRequest{Group: r.group, Key: name, SourceVersion: &r.sourceVersion})
	default:
		to = route{}
		w = newFlush(&cachepb.FlushRequest{Group: r.group})
	}
	w.kind = repeat
	return t.write(ctx, to, w)
}
