// Tests of the rules, with a clock that the tests set.

package near

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/wire"
)

// holder is a stream whose lease ends after 4 s.
type holder struct {
	Lease
	t     *testing.T
	cache *Cache
	now   Instant
}

func newHolder(t *testing.T) *holder {
	h := &holder{t: t, cache: NewCache(4 << 20)}
	h.Renew(h.now, 4000, h.now)
	return h
}

func after(millis uint64) Instant {
	return Instant{}.plusMillis(millis)
}

func (h *holder) store(key string, sequence uint64) {
	loan := &wire.Loan{Sequence: sequence, Tags: []string{"tag:" + key}}
	h.Store(h.cache, "g", key, &wire.Result{Found: true, Value: make([]byte, 100)}, loan, h.now, h.now)
}

func (h *holder) expect(key string, served bool) {
	h.t.Helper()
	if got := h.cache.Get(key, h.now) != nil; got != served {
		h.t.Fatalf("%s at %+v: served is %v", key, h.now, got)
	}
}

func TestALeaseEndsWhenEitherClockSaysSo(t *testing.T) {
	for now, served := range map[Instant]bool{
		after(3999): true,
		after(4000): false,
		{monotonic: time.Second, wall: time.Hour}:      false, // A suspend.
		{monotonic: 5 * time.Second, wall: -time.Hour}: false, // The wall clock was set back.
	} {
		h := newHolder(t)
		h.store("k", 0)
		h.now = now
		h.expect("k", served)
	}
}

func TestARenewalCountsFromItsHeartbeatAndNeverShortens(t *testing.T) {
	h := newHolder(t)
	h.store("k", 0)
	h.Renew(after(1000), 4000, after(3000))
	h.Renew(after(3000), 100, after(3000))
	h.now = after(4999)
	h.expect("k", true)
	h.now = after(5000)
	h.expect("k", false)
}

func TestATTLCountsFromTheCall(t *testing.T) {
	h := newHolder(t)
	h.Store(h.cache, "g", "k", &wire.Result{}, &wire.Loan{TTLMillis: 1000}, after(0), after(900))
	h.now = after(999)
	h.expect("k", true)
	h.now = after(1000)
	h.expect("k", false)
}

func TestAReleaseIsFinalAndSparesOtherStreams(t *testing.T) {
	h := newHolder(t)
	other := newHolder(t)
	other.cache = h.cache
	h.store("before", 0)
	other.store("other", 0)
	h.Release()
	h.Renew(h.now, 4000, h.now)
	h.store("after", 0)
	h.expect("before", false)
	h.expect("after", false)
	h.expect("other", true)
}

func TestAnInvalidationCoversCopiesAndTheAnswersThatItOvertakes(t *testing.T) {
	for kind, invalidation := range map[string]*cachepb.Invalidation{
		"key":    {Sequence: 5, Group: "g", Keys: [][]byte{[]byte("key")}},
		"tag":    {Sequence: 5, Group: "g", Tags: []string{"tag:key"}},
		"prefix": {Sequence: 5, Group: "g", Prefixes: [][]byte{[]byte("longer than the key"), []byte("ke")}},
		"group":  {Sequence: 5, Group: "g", WholeGroup: true},
		"recall": {Sequence: 5, RecallBelow: 5},
	} {
		t.Run(kind, func(t *testing.T) {
			h := newHolder(t)
			h.store("key", 4)
			h.store("bystander", 4)
			h.Invalidate(invalidation)
			h.expect("key", false)
			h.expect("bystander", kind != "group" && kind != "recall")

			h = newHolder(t)
			h.Invalidate(invalidation)
			h.store("key", 4)
			h.expect("key", false)
			h.store("key", 5)
			h.expect("key", true)
		})
	}
}

func TestForgottenInvalidationsStillHoldAndSpareCopiesThatAreRead(t *testing.T) {
	h := newHolder(t)
	h.store("hot", 0)
	h.store("purged", 0)
	h.Invalidate(&cachepb.Invalidation{Sequence: 1, Group: "g", Tags: []string{"tag:purged"}, Keys: [][]byte{[]byte("late")}})
	for sequence := uint64(2); sequence < 500; sequence++ {
		text := fmt.Sprint(strings.Repeat("x", 1000), sequence)
		h.Invalidate(&cachepb.Invalidation{Sequence: sequence, Group: "g", Tags: []string{text}, Keys: [][]byte{[]byte(text)}})
		if sequence%50 == 0 {
			h.expect("hot", true)
		}
	}
	h.store("late", 0)
	h.expect("late", false)
	h.expect("purged", false)
	if purges := h.groups["g"].purges; len(purges.current.sequences)+len(purges.previous.sequences) > 130 {
		t.Error("the tombstones are not bounded")
	}
}

func TestTheHeapStaysWithinTheLimit(t *testing.T) {
	heap := func() float64 {
		var memory runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&memory)
		return float64(memory.HeapAlloc)
	}
	before := heap()
	h := newHolder(t)
	for range 20_000 {
		h.store(fmt.Sprint(rand.Uint64()), 0)
	}
	if share := (heap() - before) / (4 << 20); share < 0.8 || share > 1.05 || h.cache.Evictions() == 0 {
		t.Errorf("%d copies take %.2f of the limit", h.cache.Len(), share)
	}
}

func TestAFullCacheBorrowsFewColdKeysButFollowsTheHotOnes(t *testing.T) {
	h := newHolder(t)
	h.cache.Resize(100 << 10)
	loans := 0
	read := func(key string) bool {
		hit := h.cache.Get(key, h.now) != nil
		if !hit && h.cache.Wants(key) {
			loans++
			h.store(key, 0)
		}
		return hit
	}
	for i := range 10_000 {
		read(fmt.Sprint("cold", i))
	}
	hits := 0
	for i := range 10_000 {
		if read(fmt.Sprint("hot", i%50)) {
			hits++
		}
	}
	if loans > 2500 || hits < 8000 {
		t.Errorf("%d loans, %d hits", loans, hits)
	}
}

func TestARenewalRevivesOnlyCopiesThatWereNotInvalidated(t *testing.T) {
	h := newHolder(t)
	h.store("kept", 0)
	h.store("removed", 0)
	h.now = after(4000)
	h.store("late", 0)
	h.expect("kept", false)
	h.Invalidate(&cachepb.Invalidation{Sequence: 1, Group: "g", Tags: []string{"tag:removed"}})
	h.Renew(h.now, 900, h.now)
	h.expect("kept", true)
	h.expect("late", true)
	h.expect("removed", false)
}

func TestAGetNoticesThatTheCopyWhichItHasFoundWasRemoved(t *testing.T) {
	for _, key := range []string{"removed", "kept"} {
		h := newHolder(t)
		h.store(key, 0)
		// After a purge, a Get needs this lock to check the copy that it has found.
		h.Invalidate(&cachepb.Invalidation{Sequence: 1, Group: "g", Tags: []string{"unrelated"}})
		purges := h.groups["g"].purges
		purges.mu.Lock()
		found := make(chan *Copy)
		go func() { found <- h.cache.Get(key, h.now) }()
		awaitCallOf(t, "(*Copy).isValid")
		h.Invalidate(&cachepb.Invalidation{Sequence: 2, Group: "g", Keys: [][]byte{[]byte("removed")}})
		purges.mu.Unlock()
		if served := <-found != nil; served != (key == "kept") {
			t.Errorf("%s: served is %v", key, served)
		}
	}
}

// awaitCallOf waits until a goroutine is in this function. synctest cannot wait for one that blocks on a mutex.
func awaitCallOf(t *testing.T, function string) {
	stacks := make([]byte, 1<<20)
	for start := time.Now(); time.Since(start) < time.Minute; time.Sleep(time.Millisecond) {
		if strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), function) {
			return
		}
	}
	t.Fatalf("no goroutine has called %s", function)
}

func TestInvalidCopiesMakeRoomForNewKeys(t *testing.T) {
	for cause, invalidate := range map[string]func(*holder){
		"expiry": func(h *holder) { h.now = after(2000) },
		"flush": func(h *holder) {
			h.now = after(500)
			h.Invalidate(&cachepb.Invalidation{Sequence: 1, Group: "g", WholeGroup: true})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHolder(t)
			h.cache.Resize(300 << 10)
			hitRatio := func(sequence uint64, keys int) float64 {
				hits := 0
				for i := range 20 * keys {
					key := fmt.Sprint(sequence, "-", i%keys)
					if h.cache.Get(key, h.now) != nil {
						hits++
					} else if h.cache.Wants(key) {
						h.Store(h.cache, "g", key, &wire.Result{}, &wire.Loan{Sequence: sequence, TTLMillis: 1000}, h.now, h.now)
						synctest.Wait()
					}
				}
				return float64(hits) / float64(20*keys)
			}
			hitRatio(0, 1100)
			invalidate(h)
			// An LRU has 0.95.
			if ratio := hitRatio(1, 900); ratio < 0.93 {
				t.Errorf("a hit ratio of %.2f after the %s", ratio, cause)
			}
		})
	}
}

func TestEachHitIsReportedOnceAndTheSampleMovesOnToOtherKeys(t *testing.T) {
	h := newHolder(t)
	h.Renew(h.now, 20_000, h.now)
	for i := range 100 {
		h.store(fmt.Sprint(i), 0)
	}
	for _, step := range []struct{ millis, first, keys int }{{0, 0, 64}, {300, 64, 36}, {9_999, 0, 0}, {10_000, 0, 64}} {
		if reports := h.TakeHits(); len(reports) != 0 {
			t.Fatalf("got %v without hits", reports)
		}
		h.now = after(uint64(step.millis))
		for i := range 200 {
			h.expect(fmt.Sprint(i%100), true)
		}
		h.expect("missing", false)
		report := h.TakeHits()[0]
		if report.Group != "g" || report.Hits != 200 || len(report.Keys) != step.keys ||
			step.keys > 0 && string(report.Keys[0]) != fmt.Sprint(step.first) {
			t.Errorf("after %d ms: %v", step.millis, report)
		}
	}
}

func TestTheLastReportFollowsTheReleaseAndHasFewLongKeys(t *testing.T) {
	h := newHolder(t)
	for i := range 64 {
		key := fmt.Sprintf("%4096d", i)
		h.store(key, 0)
		h.expect(key, true)
	}
	h.Release()
	if report := h.TakeHits()[0]; report.Hits != 64 || len(report.Keys) != 2 {
		t.Errorf("%d hits and %d keys", report.Hits, len(report.Keys))
	}
}
