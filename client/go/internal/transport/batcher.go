// Multiplexes the Gets of one connection over its Session stream.

package transport

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/wire"
)

const (
	// Timeouts that are closer together than this are handled in one pass over the calls.
	expiryResolution = 5 * time.Millisecond
	// How long a closing connection waits for the node to read the release of its lease.
	flushTimeout = time.Second

	// gRPC's prefix of a message, and what Request.Len leaves out.
	framingBytes = 8

	sessionMethod = "/" + cachepb.SessionService + "/Session"
	// With it, the node counts the bytes that cross zones.
	zoneHeader = "groupcache-zone"
)

// A batcher sends the calls that have accumulated whenever its sender gets to run, so a lone call is not delayed.
type batcher struct {
	connection *connection
	freeCalls  sync.Pool
	// ended is closed when the stream has ended, and failure says why.
	ended   chan struct{}
	failure *Failure

	mu     sync.Mutex
	stream *stream
	broken bool
	lastID uint64
	// One timer serves all calls whose context has no deadline. expiresAt is zero while it is not running.
	expiry    *time.Timer
	expiresAt time.Time
}

func newBatcher(c *connection) *batcher {
	b := &batcher{connection: c, ended: make(chan struct{}), stream: newStream(c)}
	b.freeCalls.New = func() any { return &call{done: make(chan struct{}, 1)} }
	return b
}

// read sends a call, which the connection must have admitted, and waits for its reply.
func (b *batcher) read(ctx context.Context, deadline time.Time, query *wire.Query, options *ReadOptions, outcome *reply) {
	c := b.freeCalls.Get().(*call)
	c.ctx = ctx
	c.query = *query
	c.options = *options
	c.deadline = deadline
	_, contextExpires := ctx.Deadline()

	b.mu.Lock()
	if b.broken {
		b.mu.Unlock()
		*outcome = reply{failure: connectionRetired}
		return
	}
	b.lastID++
	c.id = b.lastID
	b.stream.enqueue(c)
	if !contextExpires {
		b.expireBy(deadline)
	}
	b.mu.Unlock()
	if options.HasFallback {
		notify(b.connection.pool.outage.wake)
	}

	if canceled := ctx.Done(); canceled == nil {
		<-c.done
	} else {
		select {
		case <-c.done:
		case <-canceled:
			b.mu.Lock()
			b.stream.withdraw(c, interrupted(ctx.Err()))
			b.mu.Unlock()
			<-c.done
		}
	}
	*outcome = c.reply
	*c = call{done: c.done, loans: c.loans[:0]}
	b.freeCalls.Put(c)
}

// run opens the stream, and returns when it has ended.
func (b *batcher) run() {
	ctx, cancel := context.WithCancel(b.connection.withHeaders(b.connection.ctx))
	defer cancel()
	if zone := b.connection.pool.config.Zone; zone != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, zoneHeader, zone)
	}
	b.end(b.receive(ctx))
}

// receive delivers the responses of the stream until it fails.
func (b *batcher) receive(ctx context.Context) error {
	description := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	rpc, err := b.connection.channel.NewStream(ctx, description, sessionMethod, grpc.ForceCodecV2(wire.Codec{}))
	if err != nil {
		return err
	}
	var response wire.Response
	if err := rpc.RecvMsg(&response); err != nil {
		return err
	}
	b.connection.pool.tasks.Go(func() { b.send(ctx, rpc) })
	s := b.stream
	var completed []*call
	for ; err == nil; err = rpc.RecvMsg(&response) {
		b.connection.recordResponse()
		if response.Owners != nil {
			b.connection.setOwners(response.Owners)
		}
		if response.Closing {
			b.connection.retire()
		}
		if response.Lease.Present {
			s.lease.handle(&response.Lease)
		}
		b.mu.Lock()
		completed = s.match(&response, completed[:0])
		b.mu.Unlock()
		for _, c := range completed {
			if len(c.loans) > 0 {
				s.lease.store(c)
			}
			c.finish()
		}
		clear(response.Answers)
	}
	return err
}

// fail ends a call, if it is still pending.
func (b *batcher) fail(id uint64, failure *Failure) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := b.stream.pending[id]; c != nil {
		b.stream.withdraw(c, failure)
	}
}

// hasFallbackCalls reports whether a read with a fallback is pending.
func (b *batcher) hasFallbackCalls() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.stream.pending {
		if c.options.HasFallback {
			return true
		}
	}
	return false
}

func (b *batcher) failFallbackCalls(shouldFallBack func(deadline time.Time) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.stream.pending {
		if c.options.HasFallback && shouldFallBack(c.deadline) {
			b.stream.withdraw(c, noNodeResponds)
		}
	}
}

func (b *batcher) send(ctx context.Context, rpc grpc.ClientStream) {
	s := b.stream
	var request wire.Request
	// The receiver gets the reason of an error.
	flush := func() bool {
		if request.Len() == 0 {
			return true
		}
		if b.connection.pool.bodyLimit.isNear(s.sentBytes.Add(int64(request.Len() + framingBytes))) {
			b.connection.retire()
		}
		return rpc.SendMsg(&request) == nil
	}
	// This costs less than a select for each message.
	context.AfterFunc(ctx, func() { notify(s.wake) })
	for range s.wake {
		if ctx.Err() != nil {
			return
		}
		// Callers that were answered together make their next calls together. Let them run first.
		runtime.Gosched()
		now := time.Now()
		b.mu.Lock()
		calls := s.fill(&request, now)
		closing := s.closing
		b.mu.Unlock()
		if calls > 0 {
			b.connection.pool.batches.Add(1)
		}
		// If there are many calls and many results, they take turns.
		if request.Len() >= requestBytes && !flush() {
			return
		}
		more := s.loads.fill(&request)
		switch {
		case !flush():
			return
		case more:
			notify(s.wake)
		case closing:
			rpc.CloseSend()
			return
		}
	}
}

// end fails the calls of the stream. If that had been open, it has the connection replaced.
func (b *batcher) end(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.stream
	wasOpen := b.connection.owners.Load() != nil
	failure := b.connection.explain(err)
	hadWorked := wasOpen && !errors.Is(context.Cause(b.connection.ctx), errUnresponsive)
	failure.cut = hadWorked && failure.unavailable()
	// gRPC reports a reset stream as Internal, and a broken connection as Unavailable.
	if failure.cut && status.Code(err) == codes.Internal {
		p := b.connection.pool
		p.bodyLimit.recordReset(p.config.GetterLogger, s.sentBytes.Load(), s.largestUnansweredValue())
	}
	s.lease.suspend()
	if wasOpen {
		b.connection.retire()
	}
	s.close(failure)
	b.broken = true
	b.failure = failure
	close(b.ended)
}

// close fails the remaining calls, and lets the node read the results of getters and the release of the lease.
func (b *batcher) close() {
	b.mu.Lock()
	b.broken = true
	flush := b.stream.close(interrupted(ErrClosed))
	b.mu.Unlock()
	if flush {
		select {
		case <-b.ended:
		case <-time.After(flushTimeout):
		}
	}
}

// probe asks for a response on the stream, if it can. A proxy might send a separate request to another node.
func (b *batcher) probe() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.stream
	switch {
	case b.broken:
		return false
	case s.lease.probe():
	case s.probeGroup != "":
		s.probeWanted = true
	default:
		return false
	}
	notify(s.wake)
	return true
}

// expireBy makes sure that expire runs by the deadline. It requires b.mu.
func (b *batcher) expireBy(deadline time.Time) {
	if !b.expiresAt.IsZero() && !deadline.Before(b.expiresAt) {
		return
	}
	b.expiresAt = deadline
	delay := max(time.Until(deadline), expiryResolution)
	if b.expiry == nil {
		b.expiry = time.AfterFunc(delay, b.expire)
	} else {
		b.expiry.Reset(delay)
	}
}

// expire fails the calls whose deadline has passed.
func (b *batcher) expire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.expiresAt = time.Time{}
	now := time.Now()
	for _, c := range b.stream.pending {
		if c.deadline.After(now) {
			b.expireBy(c.deadline)
		} else {
			b.stream.withdraw(c, timedOut())
		}
	}
}
