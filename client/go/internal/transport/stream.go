// The queued and in-flight calls of one stream.

package transport

import (
	"slices"
	"sync/atomic"
	"time"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/near"
	"groupcache.example/client/go/internal/wire"
)

const (
	// A request is full at this size. A node that is short of memory rejects those above 4 KiB.
	requestBytes = 3 << 10
	// The ids of calls start at 1.
	probeID = 0
)

// stream is guarded by the mutex of its batcher.
type stream struct {
	// Signals the sender that there is something to send.
	wake chan struct{}
	// All calls, and those of them that have not been sent.
	pending map[uint64]*call
	queue   []*call
	// Calls that were canceled after they had been sent.
	withdrawn []uint64
	// A probe is a GetMany of no keys, in the group of the last call.
	probeGroup  string
	probeWanted bool
	// Set when the stream is to be closed after what is queued.
	closing bool

	// These do not need the mutex.
	sentBytes atomic.Int64
	lease     streamLease
	loads     loads
}

func newStream(c *connection) *stream {
	wake := make(chan struct{}, 1)
	return &stream{
		wake:    wake,
		pending: make(map[uint64]*call),
		lease:   streamLease{wakeSender: wake, clientLease: clientLease{copies: new(near.Lease)}},
		loads: loads{
			connection: c,
			wakeSender: wake,
			byAttempt:  make(map[uint64]*load),
			announced:  make(map[uint64]*cachepb.GetterResult),
		},
	}
}

func (s *stream) enqueue(c *call) {
	s.pending[c.id] = c
	s.queue = append(s.queue, c)
	if len(s.queue) == 1 {
		notify(s.wake)
	}
}

// withdraw fails a call, unless it has already ended.
func (s *stream) withdraw(c *call, failure *Failure) {
	if s.pending[c.id] == nil {
		return
	}
	delete(s.pending, c.id)
	if i := slices.Index(s.queue, c); i >= 0 {
		s.queue = slices.Delete(s.queue, i, i+1)
	} else {
		s.withdrawn = append(s.withdrawn, c.id)
		notify(s.wake)
	}
	c.fail(failure)
}

// fill moves as much into a request as fits, and returns the number of calls.
func (s *stream) fill(request *wire.Request, now time.Time) int {
	for _, id := range s.withdrawn {
		request.Withdraw(id)
	}
	s.withdrawn = s.withdrawn[:0]
	if s.probeWanted {
		s.probeWanted = false
		request.Add(probeID, 0, &wire.Query{Header: wire.Header{Group: s.probeGroup}})
	}
	count := 0
	borrows := false
	for _, c := range s.queue {
		if request.Len() >= requestBytes {
			notify(s.wake)
			break
		}
		c.reply.timeout = c.deadline.Sub(now)
		// Round up: 0 would mean the longest time that the node allows.
		millis := max(c.reply.timeout.Milliseconds(), 0) + 1
		request.Add(c.id, uint64(millis), &c.query)
		s.probeGroup = c.query.Group
		c.sentAt = now
		borrows = borrows || c.query.Borrow
		count++
	}
	if lease := s.lease.take(now, borrows); lease != nil {
		request.SetLease(lease)
	}
	s.queue = slices.Delete(s.queue, 0, count)
	return count
}

// match gives loads, loans and answers to their calls, and appends those that are complete to completed.
func (s *stream) match(response *wire.Response, completed []*call) []*call {
	for _, request := range response.Loads {
		s.loads.start(request, s.pending[request.CallId])
	}
	for _, attempt := range response.CanceledAttempts {
		s.loads.cancelAttempt(attempt)
	}
	for _, attempt := range response.ReadyAttempts {
		s.loads.sendAnnounced(attempt)
	}
	for _, loan := range response.Lease.Loans {
		if c := s.pending[loan.CallID]; c != nil && c.query.Borrow {
			c.loans = append(c.loans, loan)
		}
	}
	for i := range response.Answers {
		answer := &response.Answers[i]
		if answer.ID == probeID && answer.Kind == wire.Final && answer.Result.Failure.GetReason() != cachepb.ReasonBusy {
			// Repeating a refused probe would count as refused access at the node.
			s.probeGroup = ""
		}
		if c := s.pending[answer.ID]; c != nil && c.add(answer) {
			delete(s.pending, c.id)
			completed = append(completed, c)
		}
	}
	return completed
}

// largestUnansweredValue returns the size of the largest value that the getters of pending calls have returned.
func (s *stream) largestUnansweredValue() int {
	largest := 0
	for _, c := range s.pending {
		for _, result := range c.loaded() {
			largest = max(largest, len(result.Value))
		}
	}
	return largest
}

// close ends the calls, the getters and the lease. It reports whether the node needs the stream's last messages.
func (s *stream) close(failure *Failure) (flush bool) {
	released := s.lease.release()
	for id, c := range s.pending {
		s.withdrawn = append(s.withdrawn, id)
		c.fail(failure)
	}
	clear(s.pending)
	s.queue = nil
	s.closing = true
	notify(s.wake)
	hasLoaded := s.loads.cancelAll()
	return hasLoaded || released
}
