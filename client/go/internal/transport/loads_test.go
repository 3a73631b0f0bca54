// The order in which the results of getters are sent.

package transport

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/wire"
)

func TestOnlyOneLargeResultIsIncompleteAtATime(t *testing.T) {
	var results []*cachepb.GetterResult
	for _, size := range []int{3 * partBytes, 3 * partBytes, 10} {
		results = append(results, &cachepb.GetterResult{Outcome: &cachepb.GetterResult_Value{Value: make([]byte, size)}})
	}
	l := loads{results: slices.Clone(results)}
	for range 3 {
		l.fill(new(wire.Request))
		if slices.Contains(l.results, results[2]) {
			t.Error("the small result waits")
		}
		if len(results[1].GetValue()) != 3*partBytes {
			t.Error("the second large result has started before the first is complete")
		}
	}
	for _, wantMore := range []bool{true, true, false} {
		if more := l.fill(new(wire.Request)); more != wantMore {
			t.Errorf("more is %v", more)
		}
	}
}

// keyGetter returns each key as its value.
type keyGetter struct{}

func (keyGetter) Start(_ context.Context, keys []string, _ uint64, report func([]*cachepb.GetterResult)) {
	var results []*cachepb.GetterResult
	for _, key := range keys {
		results = append(results, &cachepb.GetterResult{Outcome: &cachepb.GetterResult_Value{Value: []byte(key)}})
	}
	go report(results)
}

func TestAnAnnouncedValueWaitsUntilTheNodeIsReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &connection{pool: new(pool)}
		s := newStream(c)
		attempts := []*cachepb.LoadAttempt{{Id: 1, Key: []byte("wanted")}, {Id: 2, Key: []byte("canceled")}}
		request := &cachepb.GetterRequest{Attempts: attempts, TimeoutMs: 1000, AnnounceAboveBytes: 4}
		s.loads.start(request, &call{ctx: t.Context(), options: ReadOptions{Getter: keyGetter{}}})
		synctest.Wait()
		if queued := s.loads.results; len(queued) != 2 || queued[0].GetAnnouncedBytes() != 6 || c.calls.Load() != 1 {
			t.Fatalf("got %v, with %d open calls", queued, c.calls.Load())
		}
		s.loads.fill(new(wire.Request))
		s.match(&wire.Response{ReadyAttempts: []uint64{1}, CanceledAttempts: []uint64{2}}, nil)
		synctest.Wait()
		if queued := s.loads.results; len(queued) != 1 || string(queued[0].GetValue()) != "wanted" || c.calls.Load() != 0 {
			t.Errorf("got %v, with %d open calls", queued, c.calls.Load())
		}
	})
}
