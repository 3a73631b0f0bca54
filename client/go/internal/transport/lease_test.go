// Tests of the rules for leases.

package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/near"
	"groupcache.example/client/go/internal/wire"
)

func renewal(id string) *wire.Lease {
	return &wire.Lease{ID: []byte(id), Renewal: &cachepb.Renewal{LeaseMs: 900, NextHeartbeatMs: 300}}
}

// leaseWithCopy returns a lease with the id "first", and a function that reads its copy.
func leaseWithCopy() (lease *streamLease, isServed func() bool) {
	cache := near.NewCache(1 << 20)
	lease = &newStream(nil).lease
	lease.take(time.Now(), true)
	lease.handle(renewal("first"))
	lease.store(&call{query: wire.Query{Key: "k"}, options: ReadOptions{Near: cache}, loans: []wire.Loan{{}}})
	return lease, func() bool { return cache.Get("k", near.Now()) != nil }
}

func TestCopiesSurviveAMoveOnlyIfTheNodeResumesTheirLease(t *testing.T) {
	for id, kept := range map[string]bool{"first": true, "of another node": false, "": false} {
		synctest.Test(t, func(t *testing.T) {
			lease, isServed := leaseWithCopy()
			lease.probe()
			lease.take(time.Now(), false)
			// The first Resume gets no answer.
			for attempt := uint64(1); attempt <= 2; attempt++ {
				previous := lease
				lease = &newStream(nil).lease
				lease.resume(previous)
				previous.handle(renewal("first"))
				if isServed() || previous.release() {
					t.Fatal("the old stream still has the lease")
				}
				request := lease.take(time.Now(), false)
				if string(request.GetResume().GetLeaseId()) != "first" || request.Resume.Attempt != attempt {
					t.Fatalf("got %v", request)
				}
			}
			lease.handle(renewal(id))
			if isServed() != kept {
				t.Errorf("with the id %q, served is %v", id, !kept)
			}
		})
	}
}

func TestALeaseIsRenewedOnlyWhileItsCopiesAreRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lease, isServed := leaseWithCopy()
		renews := func(borrows bool) bool {
			time.Sleep(301 * time.Millisecond)
			if lease.take(time.Now(), borrows) == nil {
				return false
			}
			lease.handle(renewal(""))
			return true
		}
		for range 30 {
			if !renews(false) || !isServed() {
				t.Fatal("a lease in use has expired")
			}
		}
		for range 15 {
			renews(false)
		}
		if renews(false) || isServed() {
			t.Error("an unused lease is still renewed")
		}
		if !renews(true) || !isServed() {
			t.Error("the next miss has not revived the copy")
		}
	})
}
