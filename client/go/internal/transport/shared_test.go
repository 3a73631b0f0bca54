// Which failures of a shared call reach the callers that have joined it.

package transport

import (
	"context"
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
