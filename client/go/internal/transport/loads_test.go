// The order in which the results of getters are sent.

package transport

import (
	"slices"
	"testing"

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
