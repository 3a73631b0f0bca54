// Multiplexes the Gets of one connection over Batch streams.

package transport

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/wire"
)

// Timeouts that are closer together than this are handled in one pass over the calls.
const expiryResolution = 5 * time.Millisecond

// A batcher sends the calls that have accumulated whenever its sender gets to run, so a lone call is not delayed. If a
// stream is full, it opens another, so that hits do not wait behind loads.
//
// Calls for the same key are never merged. The answer to an earlier call can predate a Remove that the later caller
// knows of, and only the node can tell.
type batcher struct {
	connection *connection
	freeCalls  sync.Pool
	// Receives the first failure of a stream.
	failed chan *Failure

	mu      sync.Mutex
	streams []*stream
	broken  bool
	lastID  uint64
	// One timer serves all calls whose context has no deadline. expiresAt is zero while it is not running.
	expiry    *time.Timer
	expiresAt time.Time
}

func newBatcher(c *connection) *batcher {
	b := &batcher{connection: c, failed: make(chan *Failure, 1)}
	b.freeCalls.New = func() any { return &call{done: make(chan struct{}, 1)} }
	b.mu.Lock()
	defer b.mu.Unlock()
	b.openStream()
	return b
}

// read sends a call, which the connection must have admitted, and waits for its reply.
func (b *batcher) read(ctx context.Context, deadline time.Time, query wire.Query) reply {
	c := b.freeCalls.Get().(*call)
	c.query = query
	c.deadline = deadline
	_, contextExpires := ctx.Deadline()

	b.mu.Lock()
	if b.broken {
		b.mu.Unlock()
		return reply{failure: connectionRetired}
	}
	b.lastID++
	c.id = b.lastID
	s := b.streamWithRoom()
	s.enqueue(c)
	if !contextExpires {
		b.expireBy(deadline)
	}
	b.mu.Unlock()

	if canceled := ctx.Done(); canceled == nil {
		<-c.done
	} else {
		select {
		case <-c.done:
		case <-canceled:
			b.mu.Lock()
			s.withdraw(c, interrupted(ctx.Err()))
			b.mu.Unlock()
			<-c.done
		}
	}
	outcome := c.reply
	*c = call{done: c.done}
	b.freeCalls.Put(c)
	return outcome
}

// streamWithRoom requires b.mu. The connection admits no more calls than fit into maxStreams.
func (b *batcher) streamWithRoom() *stream {
	for _, s := range b.streams {
		if len(s.pending) < maxCallsPerStream {
			return s
		}
	}
	return b.openStream()
}

// openStream requires b.mu. Calls can be queued at once.
func (b *batcher) openStream() *stream {
	ctx, cancel := context.WithCancel(b.connection.withHeaders(b.connection.ctx))
	s := &stream{cancel: cancel, wake: make(chan struct{}, 1), pending: make(map[uint64]*call)}
	first := len(b.streams) == 0
	b.streams = append(b.streams, s)
	b.connection.pool.tasks.Go(func() {
		defer cancel()
		b.endStream(s, b.runStream(ctx, s, first))
	})
	return s
}

// runStream delivers the responses of a stream until it fails.
func (b *batcher) runStream(ctx context.Context, s *stream, first bool) error {
	description := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	codec := grpc.ForceCodecV2(wire.Codec{})
	rpc, err := b.connection.channel.NewStream(ctx, description, "/"+cachepb.Service+"/Batch", codec)
	if err != nil {
		return err
	}
	b.connection.pool.tasks.Go(func() { b.send(ctx, s, rpc) })
	var response wire.Response
	var completed []*call
	for {
		if err := rpc.RecvMsg(&response); err != nil {
			return err
		}
		b.connection.responded.Store(true)
		if first && response.Owners != nil {
			b.connection.setOwners(response.Owners)
		}
		if response.Closing {
			b.connection.retire()
		}
		b.mu.Lock()
		completed = s.match(response.Answers, completed[:0])
		b.mu.Unlock()
		for _, c := range completed {
			c.done <- struct{}{}
		}
		clear(response.Answers)
	}
}

func (b *batcher) send(ctx context.Context, s *stream, rpc grpc.ClientStream) {
	var request wire.Request
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}
		// Callers that were answered together make their next calls together. Let them run first.
		runtime.Gosched()
		now := time.Now()
		b.mu.Lock()
		calls := s.fill(&request, now)
		b.mu.Unlock()
		if calls > 0 {
			b.connection.pool.batches.Add(1)
		}
		// The receiver gets the reason of an error.
		if request.Len() > 0 && rpc.SendMsg(&request) != nil {
			return
		}
	}
}

// endStream fails the calls of a stream, and has the connection replaced.
func (b *batcher) endStream(s *stream, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Contains(b.streams, s) {
		return // It was idle.
	}
	failure := b.connection.explain(err)
	b.connection.retire()
	s.failAll(failure)
	if !b.broken {
		b.broken = true
		b.failed <- failure
	}
}

// closeIdleStreams keeps the first stream, on which the node reports the owners.
func (b *batcher) closeIdleStreams() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := len(b.streams) - 1; i > 0; i-- {
		if s := b.streams[i]; len(s.pending) == 0 {
			s.cancel()
			b.streams = slices.Delete(b.streams, i, i+1)
		}
	}
}

// probe asks for a response on the stream, if it can. A proxy might send a separate request to another node.
func (b *batcher) probe() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.streams[0]
	if b.broken || s.probeGroup == "" {
		return false
	}
	s.probeWanted = true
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
	for _, s := range b.streams {
		for _, c := range s.pending {
			if c.deadline.After(now) {
				b.expireBy(c.deadline)
			} else {
				s.withdraw(c, timedOut())
			}
		}
	}
}
