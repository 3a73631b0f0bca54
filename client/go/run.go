// One call of a getter, which can outlast the load that it began with.

package groupcache

import (
	"context"
	"sync"
	"time"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/near"
	"groupcache.example/client/go/internal/transport"
	"groupcache.example/client/go/internal/wire"
)

// How long a caller waits for the offer of its late result, so that its next call is a hit. An offer takes longer only
// behind another caller's load.
const maxOfferWait = 250 * time.Millisecond

// A run is one call of a getter.
type run struct {
	keys  []string
	began near.Instant

	// returned is closed when the getter has returned, and the next two fields are set.
	returned chan struct{}
	results  map[string]runResult
	// The caller had left by then, which may be the cause of the errors.
	isAbandoned bool

	// settled is closed when late results have been offered, too.
	settled chan struct{}
}

// runResult is the outcome of a run for one key.
type runResult struct {
	// What a node is sent.
	sent *cachepb.GetterResult
	// What callers in this process get. It differs for a value that no node accepts.
	local wire.Result
	err   error
}

func newRun(keys []string) *run {
	return &run{
		keys:     keys,
		began:    near.Now(),
		returned: make(chan struct{}),
		results:  make(map[string]runResult, len(keys)),
		settled:  make(chan struct{}),
	}
}

func (r *run) hasReturned() bool {
	select {
	case <-r.returned:
		return true
	default:
		return false
	}
}

// await returns the outcome for one of the run's keys, unless the context ends or the client is closed first.
func (r *run) await(ctx context.Context, t *transport.Transport, key string) transport.KeyResult {
	if failure := t.Await(ctx, r.settled); failure != nil && !r.hasReturned() {
		return transport.KeyResult{Key: key, Failure: failure}
	}
	result := r.results[key].local
	if result.Failure != nil && transport.HasEnded(ctx) {
		// The getter has probably failed because of that.
		return transport.KeyResult{Key: key, Failure: transport.EndOf(ctx)}
	}
	return transport.KeyResult{Key: key, Result: result, Failure: transport.FromMessage(result.Failure)}
}

func (r *run) sent() []*cachepb.GetterResult {
	results := make([]*cachepb.GetterResult, len(r.keys))
	for i, key := range r.keys {
		results[i] = r.results[key].sent
	}
	return results
}

// serve reports the result of a run of one key to a further load.
func (r *run) serve(load context.Context, report func([]*cachepb.GetterResult)) {
	select {
	case <-r.returned:
		if results := r.sent(); results[0].GetFailure() == nil || !r.isAbandoned {
			report(results)
			return
		}
	case <-load.Done():
	}
	report([]*cachepb.GetterResult{transport.Declined()})
}

// offer tries to cache results that no load wants any longer. The offers continue after it has returned.
func (r *run) offer(t *transport.Transport, group string) {
	var offers sync.WaitGroup
	for key, result := range r.results {
		if isCacheable(result.sent) && checkLength("key", key) == nil {
			offers.Go(func() { t.Offer(group, key, result.sent, r.began) })
		}
	}
	waiting, stopWaiting := context.WithTimeout(context.Background(), maxOfferWait)
	go func() {
		offers.Wait()
		stopWaiting()
	}()
	<-waiting.Done()
}

func isCacheable(result *cachepb.GetterResult) bool {
	return result.GetFailure() == nil && (result.TtlMs == nil || *result.TtlMs > 0)
}
