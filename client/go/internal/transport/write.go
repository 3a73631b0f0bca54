// Sends a write so that it takes effect at most once, and never after a later one. docs/design/resent-writes.md states
// the rules, A1 to A4.

package transport

import (
	"cmp"
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"groupcache.example/client/go/internal/cachepb"
)

const (
	// How long the first attempt of a small write is valid. A write without a reply waits this long before it returns.
	attemptLifetime = time.Second
	// A large write gets as much time again for each this many bytes.
	bytesPerLifetime = 1 << 20
)

// refused ends a write that must not be applied a second time. The caller gets the failure of the earlier attempt.
var refused = &Failure{Code: codes.Unknown, Message: "an earlier attempt may have been applied"}

type writeKind int

const (
	// It cannot bring a value back.
	removal writeKind = iota
	set
	update
	// It repeats the removal of a call that has failed, so it is resent from its first attempt on (A5).
	repeat
)

type writeResponse interface {
	proto.Message
	GetAttempt() *cachepb.AttemptResult
}

// A write is a call in progress.
type write struct {
	kind     writeKind
	method   string
	request  proto.Message
	response writeResponse
	// The request's field for the attempt.
	attempt **cachepb.Attempt
	// nil stands for all keys.
	keys [][]byte
	// The request as a call on a stream. nil if it must be a unary call.
	streamed *cachepb.StreamRequest

	// How long the next attempt is valid.
	lifetime time.Duration
	// The latest expiry of the attempts that ended without a reply.
	unanswered time.Time
	// The last failure after which the write may have been applied.
	doubt *Failure
}

// Set stores a value.
func (t *Transport) Set(ctx context.Context, request *cachepb.SetRequest) *Failure {
	return t.write(ctx, routeOf(string(request.Key)), newSet(request))
}

func newSet(request *cachepb.SetRequest) *write {
	return &write{
		kind: set, method: "Set", request: request, response: new(cachepb.SetResponse),
		attempt: &request.Attempt, keys: [][]byte{request.Key},
		streamed: &cachepb.StreamRequest{Call: &cachepb.StreamRequest_Set{Set: request}},
	}
}

// Remove invalidates a key.
func (t *Transport) Remove(ctx context.Context, request *cachepb.RemoveRequest) *Failure {
	return t.write(ctx, routeOf(string(request.Key)), newRemove(request))
}

func newRemove(request *cachepb.RemoveRequest) *write {
	return &write{
		kind: removal, method: "Remove", request: request, response: new(cachepb.RemoveResponse),
		attempt: &request.Attempt, keys: [][]byte{request.Key},
		streamed: &cachepb.StreamRequest{Call: &cachepb.StreamRequest_Remove{Remove: request}},
	}
}

// RemoveMany invalidates keys that fit into one request.
func (t *Transport) RemoveMany(ctx context.Context, request *cachepb.RemoveManyRequest) *Failure {
	w := &write{
		kind: removal, method: "RemoveMany", request: request, response: new(cachepb.RemoveManyResponse),
		attempt: &request.Attempt, keys: request.Keys,
	}
	if len(request.Keys) != 1 {
		return t.write(ctx, route{}, w)
	}
	w.streamed = &cachepb.StreamRequest{Call: &cachepb.StreamRequest_RemoveMany{RemoveMany: request}}
	return t.write(ctx, routeOf(string(request.Keys[0])), w)
}

// Flush invalidates all keys of a group.
func (t *Transport) Flush(ctx context.Context, request *cachepb.FlushRequest) *Failure {
	return t.write(ctx, route{}, newFlush(request))
}

func newFlush(request *cachepb.FlushRequest) *write {
	return &write{
		kind: removal, method: "Flush", request: request, response: new(cachepb.FlushResponse),
		attempt: &request.Attempt,
	}
}

// Update performs an atomic operation.
func (t *Transport) Update(ctx context.Context, request *cachepb.UpdateRequest) (*cachepb.UpdateResponse, *Failure) {
	response := new(cachepb.UpdateResponse)
	failure := t.write(ctx, routeOf(string(request.Key)), &write{
		kind: update, method: "Update", request: request, response: response,
		attempt: &request.Attempt, keys: [][]byte{request.Key},
	})
	if failure != nil {
		return nil, failure
	}
	return response, nil
}

// RemoveMatching invalidates by tag or prefix. Only read-through groups can, so it needs no expiry. But it must not be
// overtaken by an abandoned Set.
func (t *Transport) RemoveMatching(ctx context.Context, request *cachepb.RemoveMatchingRequest) *Failure {
	deadline := deadlineOf(ctx, t.pool.config.WriteTimeout)
	if failure := t.awaitAbandoned(ctx, deadline, nil); failure != nil {
		return failure
	}
	policy := retryPolicy{failsOver: (*Failure).unavailable, retriesBusy: true}
	return t.try(ctx, deadline, route{}, policy, func(c *connection) *Failure {
		return c.admitWrite(ctx, deadline, request, func(channel *grpc.ClientConn) *Failure {
			return c.invoke(ctx, deadline, channel, "RemoveMatching", request, new(cachepb.RemoveMatchingResponse))
		})
	})
}

// write sends a write, and retries it once on another node where that is safe.
func (t *Transport) write(ctx context.Context, to route, w *write) *Failure {
	deadline := deadlineOf(ctx, t.pool.config.WriteTimeout)
	if failure := t.awaitAbandoned(ctx, deadline, w.keys); failure != nil {
		return failure
	}
	if to.toOwner {
		t.hotKeys.recordWrite(to.hash, t.Connections())
	}
	size := proto.Size(w.request)
	// The calls on a stream have no trace context.
	if size > maxSmallWriteBytes || (trace.SpanContextFromContext(ctx).IsSampled() && !t.pool.config.DisableTracing) {
		w.streamed = nil
	}
	w.lifetime = attemptLifetime * time.Duration(1+size/bytesPerLifetime)
	failure := t.try(ctx, deadline, to, retryPolicy{failsOver: w.mayResend, retriesBusy: true}, func(c *connection) *Failure {
		return w.sendTo(ctx, deadline, c)
	})
	// Only a read-through group accepts a second attempt, and a late invalidation does no harm there.
	if failure == nil && w.kind == removal {
		return nil
	}
	// A3: return only when no attempt can be applied any more.
	if interruption := t.sleepUntil(ctx, w.unanswered); interruption != nil {
		t.abandoned.add(w.keys, w.unanswered, time.Now())
		if failure == nil {
			return interruption
		}
	}
	if failure != nil && w.doubt != nil {
		doubt := *w.doubt
		doubt.Cause = cmp.Or(doubt.Cause, failure.Cause)
		return &doubt
	}
	return failure
}

// awaitAbandoned waits until no write of these keys that this client has abandoned can be applied any more (A4).
func (t *Transport) awaitAbandoned(ctx context.Context, deadline time.Time, keys [][]byte) *Failure {
	expiry := t.abandoned.expiry(keys, time.Now())
	if failure := t.sleepUntil(ctx, earlier(expiry, deadline)); failure != nil {
		return failure.asUnsent()
	}
	if expiry.After(deadline) {
		return timedOut().asUnsent()
	}
	return nil
}

// sleepUntil fails if the context ends or the client is closed before this time.
func (t *Transport) sleepUntil(ctx context.Context, until time.Time) *Failure {
	if !until.After(time.Now()) {
		return nil
	}
	select {
	case <-time.After(time.Until(until)):
		return nil
	case <-ctx.Done():
		// The context's deadline may be this very time.
		if !until.After(time.Now()) {
			return nil
		}
		return interrupted(ctx.Err())
	case <-t.pool.ctx.Done():
		return interrupted(ErrClosed)
	}
}

// sendTo sends attempts to one node until one does not expire.
func (w *write) sendTo(ctx context.Context, deadline time.Time, c *connection) *Failure {
	// Read before sending, because the node may learn its groups after it has answered.
	report := c.owners.Load()
	for {
		if failure := w.sendOnce(ctx, deadline, c); failure != nil {
			return failure
		}
		result := w.response.GetAttempt()
		c.clocks.record(result.GetTime(), time.Now())
		switch {
		case result == nil || result.Outcome == cachepb.AttemptOutcome_ATTEMPT_OUTCOME_APPLIED:
			return nil
		case result.Outcome == cachepb.AttemptOutcome_ATTEMPT_OUTCOME_EXPIRED:
			w.keepRemaining(result.RemainingKeys)
			w.lifetime = min(2*w.lifetime, time.Until(deadline))
		case w.kind == repeat && (report.Node == "" || report.Time.GetProcess() != result.Time.GetProcess()):
			// A node without a membership answers like a key-value group. Behind a proxy, the report may be another's.
			return mayNotKnowGroup
		default:
			return refused
		}
	}
}

// sendOnce sends one attempt, on a stream if it can.
func (w *write) sendOnce(ctx context.Context, deadline time.Time, c *connection) *Failure {
	if w.streamed != nil && c.owners.Load().StreamsWrites {
		failure := w.sendAttempt(deadline, c, func() *Failure { return w.callOnStream(ctx, deadline, c) })
		if failure != notStreamed {
			return failure
		}
	}
	return c.admitWrite(ctx, deadline, w.request, func(channel *grpc.ClientConn) *Failure {
		return w.sendAttempt(deadline, c, func() *Failure {
			return c.invoke(ctx, deadline, channel, w.method, w.request, w.response)
		})
	})
}

func (w *write) callOnStream(ctx context.Context, deadline time.Time, c *connection) *Failure {
	response, failure := c.writeStreams.call(ctx, deadline, w.streamed)
	if failure != nil {
		return failure
	}
	switch answer := response.Answer.(type) {
	case *cachepb.StreamResponse_Set:
		w.response = answer.Set
	case *cachepb.StreamResponse_Remove:
		w.response = answer.Remove
	case *cachepb.StreamResponse_RemoveMany:
		w.response = answer.RemoveMany
	default:
		return &Failure{Code: codes.Internal, Message: "the response lacks a result"}
	}
	return nil
}

// sendAttempt gives the request its expiry, and records what a failure of call leaves in doubt.
func (w *write) sendAttempt(deadline time.Time, c *connection, call func() *Failure) *Failure {
	expiry := earlier(time.Now().Add(w.lifetime), deadline)
	// Without a reading of the node's clock, the attempt has expired already. The node then replies with its time.
	expiries := c.clocks.reachedBy(expiry)
	*w.attempt = &cachepb.Attempt{Expiries: expiries, MayHaveApplied: w.doubt != nil || w.kind == repeat}
	failure := call()
	// A repeat can only invalidate, so it leaves nothing in doubt, and no later write waits for it.
	if failure == nil || !failure.MayHaveApplied() || w.kind == repeat {
		return failure
	}
	w.doubt = failure
	// An attempt that has ended cannot undo a later write.
	if failure.mayBeOnItsWay() {
		w.unanswered = later(w.unanswered, expiry)
	}
	return failure
}

// mayResend reports whether another node may be tried after this failure.
func (w *write) mayResend(failure *Failure) bool {
	return failure.unavailable() && (w.kind != update || w.doubt == nil)
}

// keepRemaining leaves out the keys that an expired attempt has removed.
func (w *write) keepRemaining(indexes []uint32) {
	request, ok := w.request.(*cachepb.RemoveManyRequest)
	if !ok || len(indexes) == 0 {
		return
	}
	var remaining [][]byte
	for _, index := range indexes {
		if int64(index) < int64(len(request.Keys)) {
			remaining = append(remaining, request.Keys[index])
		}
	}
	request.Keys = remaining
}
