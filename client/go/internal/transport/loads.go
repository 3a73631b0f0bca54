// Runs the getters that a node asks for, and queues their results.

package transport

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/wire"
)

// Large values are sent in parts, so that calls and acknowledgements can pass them.
const partBytes = 64 << 10

// Nodes treat calls that are nested more deeply as being of this depth.
const maxDepth = 7

type depthKey struct{}

// depthOf returns the number of getters that wait for a call with this context.
func depthOf(ctx context.Context) uint8 {
	depth, _ := ctx.Value(depthKey{}).(uint8)
	return depth
}

// Nested returns the context for the calls of a getter whose own call has ctx. It has no lifetime.
func Nested(ctx context.Context) context.Context {
	return context.WithValue(context.WithoutCancel(ctx), depthKey{}, min(depthOf(ctx)+1, maxDepth))
}

// Getter is the application's function.
type Getter interface {
	// Start runs the function on a new goroutine. That calls report once, with a result for each key, even if the function
	// panics or ends the goroutine. The strings in the results must be UTF-8.
	//
	// A result that was read earlier may be at most maxViewAgeMillis old when Start is called.
	//
	// Start is never called after the read has returned, so a Getter that was not started can then be reused.
	Start(ctx context.Context, keys []string, maxViewAgeMillis uint64, report func([]*cachepb.GetterResult))
}

// A load is one call of a getter. Its context has the caller's values, but not its lifetime: its result is cached even
// if the caller has left, or has got a stale value.
type load struct {
	caller  context.Context
	ctx     context.Context
	cancel  context.CancelFunc
	request *cachepb.GetterRequest
	// The number of attempts whose results are neither queued nor canceled.
	wanted int
	// One for each attempt, once the getter has returned.
	results atomic.Pointer[[]wire.Result]
}

// loads belong to one stream.
type loads struct {
	connection *connection
	wakeSender chan<- struct{}

	mu        sync.Mutex
	byAttempt map[uint64]*load
	results   []*cachepb.GetterResult
	// Those that are sent in parts, so that small ones do not wait for them.
	large []*cachepb.GetterResult
	// By attempt: values that wait until the node has memory for them.
	announced map[uint64]*cachepb.GetterResult
	used      bool
}

// start runs the getter of a pending call, or declines the request if c is nil.
func (l *loads) start(request *cachepb.GetterRequest, c *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.used = true
	if c == nil || c.options.Getter == nil {
		for _, attempt := range request.Attempts {
			l.enqueue(attempt.Id, Declined())
		}
		return
	}
	ctx, cancel := context.WithTimeout(Nested(c.ctx), time.Duration(request.TimeoutMs)*time.Millisecond)
	running := &load{caller: c.ctx, ctx: ctx, cancel: cancel, request: request, wanted: len(request.Attempts)}
	keys := make([]string, len(request.Attempts))
	maxViewAge := uint64(maxViewAgeMillis)
	for i, attempt := range request.Attempts {
		keys[i] = string(attempt.Key)
		maxViewAge = min(maxViewAge, attempt.GetMaxViewAgeMs())
		l.byAttempt[attempt.Id] = running
	}
	c.loads = append(c.loads, running)
	// The connection stays open for the result, but not for a getter that ignores its context.
	l.connection.calls.Add(1)
	context.AfterFunc(ctx, func() {
		l.forget(running)
		l.connection.leave()
	})
	c.options.Getter.Start(ctx, keys, maxViewAge, func(results []*cachepb.GetterResult) { l.finish(running, results) })
}

func (l *loads) finish(running *load, reported []*cachepb.GetterResult) {
	// The node already knows of a timeout or a cancellation.
	if HasEnded(running.ctx) {
		return
	}
	own := make([]wire.Result, len(reported))
	results := make([]*cachepb.GetterResult, len(reported))
	withheld := false
	for i, result := range reported {
		own[i] = wire.FromGetter(result)
		switch {
		case result.GetFailure() != nil && HasEnded(running.caller):
			// A closure may have used the caller's own context. Its end must not fail the other callers.
			results[i] = Declined()
		case !l.connection.pool.bodyLimit.allows(len(result.GetValue())):
			results[i] = Declined()
			withheld = true
		default:
			// Sending modifies it.
			results[i] = shallowCopy(result)
		}
	}
	running.results.Store(&own)
	if withheld {
		l.connection.batcher.fail(running.request.CallId, valueWithheld)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, attempt := range running.request.Attempts {
		if l.byAttempt[attempt.Id] == nil {
			continue
		}
		size := uint64(len(results[i].GetValue()))
		if limit := uint64(running.request.AnnounceAboveBytes); limit > 0 && size > limit {
			l.announced[attempt.Id] = results[i]
			l.enqueue(attempt.Id, &cachepb.GetterResult{Outcome: &cachepb.GetterResult_AnnouncedBytes{AnnouncedBytes: size}})
		} else {
			l.enqueue(attempt.Id, results[i])
			l.endAttempt(attempt.Id)
		}
	}
}

// enqueue requires l.mu.
func (l *loads) enqueue(attempt uint64, result *cachepb.GetterResult) {
	result.AttemptId = attempt
	l.results = append(l.results, result)
	notify(l.wakeSender)
}

// endAttempt also ends the load, if none of its other keys is needed. It requires l.mu.
func (l *loads) endAttempt(id uint64) {
	if running := l.byAttempt[id]; running != nil {
		delete(l.byAttempt, id)
		delete(l.announced, id)
		running.wanted--
		if running.wanted == 0 {
			running.cancel()
		}
	}
}

func (l *loads) forget(running *load) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, attempt := range running.request.Attempts {
		l.endAttempt(attempt.Id)
	}
}

func (l *loads) cancelAttempt(id uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endAttempt(id)
}

func (l *loads) sendAnnounced(id uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	result := l.announced[id]
	if result == nil {
		result = Declined() // This frees the node's memory.
	}
	l.enqueue(id, result)
	l.endAttempt(id)
}

// cancelAll reports whether the node has ever asked for a load.
func (l *loads) cancelAll() (used bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, running := range l.byAttempt {
		running.cancel()
	}
	return l.used
}

// fill moves results into a request, and reports whether more are waiting.
func (l *loads) fill(request *wire.Request) (more bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.results) > 0 && request.Len() < requestBytes {
		result := l.results[0]
		l.results[0] = nil
		l.results = l.results[1:]
		if len(result.GetValue()) > partBytes {
			l.large = append(l.large, result)
		} else {
			request.AddResult(result)
		}
	}
	// One after the other: the node holds all incomplete values in memory, and fails those that do not fit.
	for len(l.large) > 0 && request.Len() < requestBytes {
		result := l.large[0]
		if value := result.GetValue(); len(value) > partBytes {
			result.Outcome = &cachepb.GetterResult_Value{Value: value[partBytes:]}
			result = &cachepb.GetterResult{AttemptId: result.AttemptId}
			result.Outcome = &cachepb.GetterResult_Part{Part: value[:partBytes]}
		} else {
			l.large = slices.Delete(l.large, 0, 1)
		}
		request.AddResult(result)
	}
	return len(l.results) > 0 || len(l.large) > 0
}

func shallowCopy(r *cachepb.GetterResult) *cachepb.GetterResult {
	return &cachepb.GetterResult{
		Outcome: r.Outcome, TtlMs: r.TtlMs, SourceVersion: r.SourceVersion, ContentType: r.ContentType, Tags: r.Tags,
	}
}

// Declined returns the result that makes the node ask another caller.
func Declined() *cachepb.GetterResult {
	return &cachepb.GetterResult{Outcome: &cachepb.GetterResult_Declined{Declined: &cachepb.NoArguments{}}}
}

// HasEnded also looks at the deadline, which a socket can notice before the context does.
func HasEnded(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || (ok && time.Until(deadline) <= 0)
}

func gettersUnsupported(address string) *Failure {
	message := address + " cannot call getters: let your proxy pass " + cachepb.SessionService
	return &Failure{Code: codes.Unimplemented, Message: message}
}
