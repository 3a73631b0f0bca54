// The lease on a stream: heartbeats, acknowledgements, the release, and the move to the next stream. C1 to C13 are the
// rules in lending.proto.

package transport

import (
	"bytes"
	"sync"
	"time"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/near"
	"groupcache.example/client/go/internal/wire"
)

// A lease is renewed for this long after its last use (C10).
const leaseIdleTimeout = 3 * time.Second

type leaseState uint8

const (
	// No heartbeat is sent until a call asks for a loan.
	leaseIdle leaseState = iota
	heartbeatDue
	heartbeatSent
	heartbeatScheduled
	releaseDue
	// The stream no longer carries the lease.
	leaseDetached
)

// clientLease is the part of a lease that outlasts a stream.
type clientLease struct {
	copies *near.Lease
	// Empty until a node has named the lease.
	id       []byte
	resumes  uint64
	lastUsed time.Time
}

type streamLease struct {
	wakeSender chan<- struct{}

	mu sync.Mutex
	clientLease
	state leaseState
	// Whether the stream's first LeaseRequest has been sent, and its first LeaseResponse handled.
	requested bool
	answered  bool
	sentAt    time.Time
	timer     *time.Timer
	// The last invalidation, if it has been handled but not acknowledged.
	handled uint64
}

// take returns what is to be sent after now, or nil. borrows says that the same message asks for a loan.
func (l *streamLease) take(now time.Time, borrows bool) *cachepb.LeaseRequest {
	l.mu.Lock()
	defer l.mu.Unlock()
	if borrows {
		l.lastUsed = now
		if l.state == leaseIdle {
			l.state = heartbeatDue
		}
	}
	if l.handled == 0 && l.state != heartbeatDue && l.state != releaseDue {
		return nil
	}
	request := &cachepb.LeaseRequest{Acknowledged: l.handled, Resumable: !l.requested}
	if !l.requested && l.hasID() {
		l.resumes++
		request.Resume = &cachepb.Resume{LeaseId: l.id, Attempt: l.resumes}
	}
	l.requested = true
	l.handled = 0
	switch l.state {
	case heartbeatDue:
		request.Heartbeat = true
		request.NearHits = l.copies.TakeHits()
		l.state = heartbeatSent
		l.sentAt = now
	case releaseDue:
		request.Release = true
		request.NearHits = l.copies.TakeHits()
		l.state = leaseDetached
		l.id = nil
	}
	return request
}

// handle applies invalidations before the renewal (C3), and has them acknowledged (C4).
func (l *streamLease) handle(response *wire.Lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.HasEnded() {
		return
	}
	if !l.answered && !bytes.Equal(response.ID, l.id) {
		// Another node, or one that has forgotten the lease (C12).
		l.copies.Release()
		l.copies = new(near.Lease)
		l.id = response.ID
		l.resumes = 0
	}
	l.answered = true
	for _, invalidation := range response.Invalidations {
		l.copies.Invalidate(invalidation)
		l.handled = invalidation.Sequence
		notify(l.wakeSender)
	}
	if renewal := response.Renewal; renewal != nil && l.state == heartbeatSent {
		l.copies.Renew(near.At(l.sentAt), renewal.LeaseMs, near.Now())
		l.state = heartbeatScheduled
		interval := time.Duration(renewal.NextHeartbeatMs) * time.Millisecond
		l.timer = time.AfterFunc(interval-time.Since(l.sentAt), l.renewIfUsed)
	}
}

// store keeps the results of a call that the node has lent.
func (l *streamLease) store(c *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.HasEnded() {
		c.storeLoans(l.copies)
	}
}

func (l *streamLease) renewIfUsed() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state != heartbeatScheduled {
		return
	}
	if l.copies.TakeUsed() {
		l.lastUsed = time.Now()
	}
	if time.Since(l.lastUsed) >= leaseIdleTimeout {
		l.state = leaseIdle
	} else {
		l.sendHeartbeat()
	}
}

// probe reports whether a heartbeat will show that the node is alive.
func (l *streamLease) probe() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state == heartbeatScheduled {
		l.sendHeartbeat()
	}
	return l.state == heartbeatDue || l.state == heartbeatSent
}

// resume takes over the lease of the stream that this one replaces (C11). No call may have used this stream yet.
func (l *streamLease) resume(previous *streamLease) {
	previous.mu.Lock()
	defer previous.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !previous.hasID() || previous.state == releaseDue || l.requested {
		return
	}
	// The Resume may reach another node, which releases the lease. No copy may be served from then on.
	previous.detach()
	l.clientLease = previous.clientLease
	previous.id = nil
	// If this stream has already broken, it only keeps the lease for the next one.
	if !l.HasEnded() {
		l.sendHeartbeat()
	}
}

// suspend is for a stream that has broken.
func (l *streamLease) suspend() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.detach()
}

// release ends the lease for good, unless it has left the stream. It reports whether the node is to be told.
func (l *streamLease) release() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.HasEnded() {
		return false
	}
	l.detach()
	// Before the node is told (C7).
	l.copies.Release()
	if l.requested || l.hasID() {
		l.state = releaseDue
	}
	return l.state == releaseDue
}

// The remaining methods require l.mu.

func (l *streamLease) detach() {
	if l.HasEnded() {
		return
	}
	l.stopTimer()
	l.state = leaseDetached
	l.copies.Suspend()
}

func (l *streamLease) sendHeartbeat() {
	l.stopTimer()
	l.state = heartbeatDue
	notify(l.wakeSender)
}

func (l *streamLease) stopTimer() {
	if l.timer != nil {
		l.timer.Stop()
	}
}

func (l *streamLease) hasID() bool {
	return len(l.id) > 0
}

func (l *streamLease) HasEnded() bool {
	return l.state == releaseDue || l.state == leaseDetached
}
