// Which outcomes of a shared call reach the callers that have joined it.

package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/wire"
)

func TestASenderThatRunsOutOfTimeDoesNotFailCallersWithMoreTime(t *testing.T) {
	noRoom := &Failure{Code: codes.ResourceExhausted, Reason: cachepb.ReasonNoRoom}
	for name, c := range map[string]struct {
		key      sharedKey
		failure  *Failure
		isShared bool
	}{
		"waiting for a connection": {failure: &Failure{Code: codes.Unavailable, Cause: context.DeadlineExceeded}},
		"waiting for room":         {key: sharedKey{hasGetter: true}, failure: noRoom},
		"refused at once":          {failure: noRoom, isShared: true},
		"a timeout of the loader": {
			failure: &Failure{Code: codes.DeadlineExceeded, Reason: cachepb.ReasonLoaderFailed}, isShared: true,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			// An earlier call makes the sender wait, so that another caller can join it.
			s := sharedGets{keys: map[sharedKey]*sharedCalls{c.key: {sent: 1}}}
			get := func(timeout time.Duration, outcome *Failure) *Failure {
				send := func() (wire.Result, *Failure) { return wire.Result{}, outcome }
				_, failure := s.get(t.Context(), time.Now().Add(timeout), c.key, send)
				return failure
			}
			go get(time.Second, c.failure)
			synctest.Wait()
			if failure := get(time.Minute, nil); (failure != nil) != c.isShared {
				t.Errorf("%s: got %+v", name, failure)
			}
		})
	}
}

func TestEachCallerOfAPrivateKeySendsItsOwnCallAtOnce(t *testing.T) {
	const callers = 100
	for name, c := range map[string]struct {
		result  wire.Result
		failure *Failure
		calls   int32
	}{
		"a value":            {calls: 1},
		"a private value":    {result: wire.Result{Private: true}, calls: callers},
		"a redirect":         {failure: &Failure{Source: &cachepb.SourceStatus{AboutKey: true}}, calls: 1},
		"a private redirect": {failure: &Failure{Source: &cachepb.SourceStatus{IsPrivate: true}}, calls: callers},
	} {
		synctest.Test(t, func(t *testing.T) {
			// An earlier call makes the sender wait, so that the others can join it.
			s := sharedGets{keys: map[sharedKey]*sharedCalls{{}: {sent: 1}}}
			var calls atomic.Int32
			send := func() (wire.Result, *Failure) {
				calls.Add(1)
				time.Sleep(time.Second)
				return c.result, c.failure
			}
			start := time.Now()
			var gets sync.WaitGroup
			for range callers {
				gets.Go(func() {
					if _, failure := s.get(t.Context(), start.Add(time.Hour), sharedKey{}, send); failure != c.failure {
						t.Errorf("%s: got %+v", name, failure)
					}
				})
			}
			gets.Wait()
			if took := time.Since(start); calls.Load() != c.calls || took > 3*time.Second {
				t.Errorf("%s: %d calls in %v", name, calls.Load(), took)
			}
		})
	}
}
