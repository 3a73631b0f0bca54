// Lets concurrent Gets of one key share a call, and so a slot at the node and the bytes of the value.

package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/wire"
)

const (
	// This many concurrent Gets of a key have a call each, and take no lock.
	maxUnsharedGets = 2
	getCounters     = 1024

	// How long a call waits for earlier ones of its key, doubled for each of them. It cannot wait until they end: after a
	// Remove they may hang on a load that it does not need.
	minShareDelay = 5 * time.Millisecond
	maxShareDelay = 100 * time.Millisecond
)

// sharedGets adds a Get only to a call that has not been sent (C8). The answer to an earlier call can predate a Remove
// that the caller knows of, and only the node can tell.
type sharedGets struct {
	// The Gets in progress, by the hash of their key. A collision only costs the lock.
	counters [getCounters]atomic.Int32

	mu   sync.Mutex
	keys map[sharedKey]*sharedCalls
}

// sharedKey is what Gets must have in common to share a call.
type sharedKey struct {
	group       string
	key         string
	depth       uint8
	hasGetter   bool
	hasFallback bool
	borrows     bool
	// It decides whether a call is shed, and when it uses its fallback.
	timeout timeoutClass
}

type sharedCalls struct {
	sent int
	next *sharedCall
}

// A sharedCall is sent by the first of its callers, with that caller's context and getter.
type sharedCall struct {
	// Signaled when an earlier call has ended.
	start chan struct{}
	done  chan struct{}

	result  wire.Result
	failure *Failure
	// The failure concerns only the sender, so the others start over.
	abandoned bool
}

// get returns the outcome of send, or of another caller's send that starts later than this Get.
func (s *sharedGets) get(
	ctx context.Context, deadline time.Time, key sharedKey, send func() (wire.Result, *Failure),
) (wire.Result, *Failure) {
	for time.Now().Before(deadline) {
		c, earlierCalls, isSender := s.join(key)
		if isSender {
			if earlierCalls > 0 {
				c.awaitStart(ctx, deadline, earlierCalls)
			}
			s.markSent(key)
			c.result, c.failure = send()
			c.abandoned = c.failure != nil && (HasEnded(ctx) || key.ranOutOfTime(c.failure))
			s.finish(key, c)
			return c.result, c.failure
		}
		select {
		case <-c.done:
			if c.isPrivate() {
				// Another shared call would again answer only its sender.
				return send()
			}
			if !c.abandoned {
				return c.result, c.failure
			}
		case <-ctx.Done():
			return wire.Result{}, interrupted(ctx.Err())
		case <-time.After(time.Until(deadline)):
		}
	}
	return wire.Result{}, timedOut()
}

func (s *sharedGets) join(key sharedKey) (c *sharedCall, earlierCalls int, isSender bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	calls := s.keys[key]
	if calls == nil {
		calls = new(sharedCalls)
		s.keys[key] = calls
	}
	if calls.next != nil {
		return calls.next, calls.sent, false
	}
	calls.next = &sharedCall{start: make(chan struct{}, 1), done: make(chan struct{})}
	return calls.next, calls.sent, true
}

func (s *sharedGets) markSent(key sharedKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	calls := s.keys[key]
	calls.next = nil
	calls.sent++
}

func (s *sharedGets) finish(key sharedKey, c *sharedCall) {
	close(c.done)
	s.mu.Lock()
	defer s.mu.Unlock()
	calls := s.keys[key]
	calls.sent--
	if calls.next != nil {
		notify(calls.next.start)
	} else if calls.sent == 0 {
		delete(s.keys, key)
	}
}

// isPrivate reports whether the source meant its answer for one caller.
func (c *sharedCall) isPrivate() bool {
	if c.failure != nil {
		return c.failure.Source.GetIsPrivate()
	}
	return c.result.Private
}

func (c *sharedCall) awaitStart(ctx context.Context, deadline time.Time, earlierCalls int) {
	delay := minShareDelay
	for range earlierCalls {
		delay = min(2*delay, maxShareDelay)
	}
	select {
	case <-c.start:
	case <-ctx.Done():
	case <-time.After(min(delay, time.Until(deadline)/2)):
	}
}

// ranOutOfTime reports whether a call with a later deadline would have kept waiting.
func (k sharedKey) ranOutOfTime(failure *Failure) bool {
	switch failure.Reason {
	case cachepb.ReasonLoaderFailed:
		return false
	case cachepb.ReasonNoRoom:
		return waitsForRoom(k.hasGetter, k.depth)
	default:
		return failure.Code == codes.DeadlineExceeded || failure.Cause == context.DeadlineExceeded
	}
}
