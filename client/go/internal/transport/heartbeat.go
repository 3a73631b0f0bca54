// What a stream sends about its lease: heartbeats, acknowledgements and the release.

package transport

import (
	"time"

	"groupcache.example/client/go/internal/cachepb"
)

type heartbeatState uint8

const (
	// No call has asked for a loan, so the stream needs no lease.
	heartbeatUnused heartbeatState = iota
	heartbeatDue
	heartbeatSent
	heartbeatScheduled
	releaseDue
	releaseSent
)

// heartbeat is guarded by the mutex of its stream's batcher.
type heartbeat struct {
	state  heartbeatState
	sentAt time.Time
	timer  *time.Timer
	// The last invalidation, if it has been handled but not acknowledged.
	handled uint64
}

func (h *heartbeat) start() {
	if h.state == heartbeatUnused {
		h.state = heartbeatDue
	}
}

// schedule calls wake when the next heartbeat is due.
func (h *heartbeat) schedule(renewal *cachepb.Renewal, wake func()) {
	if h.state == heartbeatSent {
		h.state = heartbeatScheduled
		h.timer = time.AfterFunc(time.Duration(renewal.NextHeartbeatMs)*time.Millisecond-time.Since(h.sentAt), wake)
	}
}

// makeDue does nothing while a heartbeat is unanswered.
func (h *heartbeat) makeDue() {
	if h.state == heartbeatScheduled {
		h.timer.Stop()
		h.state = heartbeatDue
	}
}

func (h *heartbeat) release() {
	if h.timer != nil {
		h.timer.Stop()
	}
	if h.state != heartbeatUnused {
		h.state = releaseDue
	}
}

// take returns what is to be sent after now, or nil.
func (h *heartbeat) take(now time.Time) *cachepb.LeaseRequest {
	if h.handled == 0 && h.state != heartbeatDue && h.state != releaseDue {
		return nil
	}
	request := &cachepb.LeaseRequest{Acknowledged: h.handled}
	h.handled = 0
	switch h.state {
	case heartbeatDue:
		request.Heartbeat = true
		h.state = heartbeatSent
		h.sentAt = now
	case releaseDue:
		request.Release = true
		h.state = releaseSent
	}
	return request
}
