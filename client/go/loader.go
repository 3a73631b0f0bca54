// Runs the getter of one call, and keeps what it has returned.

package groupcache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/jsoncheck"
	"groupcache.example/client/go/internal/library"
	"groupcache.example/client/go/internal/transport"
	"groupcache.example/client/go/internal/wire"
)

// A loader is the getter of one call. Either one or many is set.
type loader[V any] struct {
	one     Getter[V]
	many    BatchGetter[V]
	group   *Group[V]
	caller  context.Context
	started atomic.Bool
	// Set only under the rules of the libraries.
	local *keyRuns

	// The getters that have not returned.
	running sync.WaitGroup

	mu sync.Mutex
	// The last run of each key.
	runs map[string]*run
	// From the first run on: a context that ends when the call returns.
	call    context.Context
	endCall context.CancelFunc
	// Only the text of an error crosses the network, but this caller can have the original.
	failed KeyErrors
	// The values that JSON has not preserved.
	originals map[string]V
}

// Start implements transport.Getter.
func (l *loader[V]) Start(
	load context.Context, keys []string, maxViewAgeMillis uint64, report func([]*cachepb.GetterResult),
) {
	if l.local == nil {
		l.start(load, newRun(keys), report)
		return
	}
	// Otherwise a getter that is slower than the load timeout would start again with each load.
	if r := l.local.latest(); r != nil && !r.hasReturned() && r.began.IsWithin(maxViewAgeMillis) {
		go r.serve(load, report)
		return
	}
	r := newRun(keys)
	l.local.add(r)
	l.start(load, r, report)
}

// startAlone runs the getter although no node has asked for it. Its results are late from the start.
func (l *loader[V]) startAlone(r *run) {
	load, end := context.WithCancel(transport.Nested(l.caller))
	end()
	l.start(load, r, func([]*cachepb.GetterResult) {})
}

func (l *loader[V]) start(load context.Context, r *run, report func([]*cachepb.GetterResult)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.call == nil {
		l.call, l.endCall = context.WithCancel(context.Background())
		l.runs = make(map[string]*run, len(r.keys))
	}
	for _, key := range r.keys {
		l.runs[key] = r
	}
	l.running.Add(1)
	l.started.Store(true)
	go l.execute(load, r, report)
}

func (l *loader[V]) execute(load context.Context, r *run, report func([]*cachepb.GetterResult)) {
	ctx, cancel := l.getterContext(load)
	defer cancel()
	remaining := r.keys
	defer func() {
		if len(remaining) > 0 {
			err := l.explainExit(recover())
			for _, key := range remaining {
				r.results[key] = l.convert(key, Loaded[V]{}, err)
			}
		}
		l.finish(load, r, report)
	}()
	l.group.counters.getterCalls.Add(1)
	get := l.one
	if l.local != nil {
		ctx = &library.Context{Context: ctx, Caller: l.caller}
	} else if get == nil {
		get = splitBatch(l.many(ctx, slices.Clone(r.keys)))
	}
	for _, key := range r.keys {
		loaded, err := get(ctx, key)
		r.results[key] = l.convert(key, loaded, err)
		remaining = remaining[1:]
	}
}

// getterContext outlasts the load for as long as the caller waits for the getter.
func (l *loader[V]) getterContext(load context.Context) (context.Context, context.CancelFunc) {
	deadline, hasDeadline := l.caller.Deadline()
	loadDeadline, _ := load.Deadline()
	var ctx context.Context
	var cancel context.CancelFunc
	switch {
	case hasDeadline && deadline.After(loadDeadline):
		ctx, cancel = context.WithDeadline(context.WithoutCancel(load), deadline)
	case !hasDeadline && l.local != nil:
		ctx, cancel = context.WithCancel(context.WithoutCancel(load))
	default:
		return load, func() {}
	}
	context.AfterFunc(load, func() { context.AfterFunc(l.call, cancel) })
	return ctx, cancel
}

func (l *loader[V]) finish(load context.Context, r *run, report func([]*cachepb.GetterResult)) {
	isLate := transport.HasEnded(load) && !transport.IsDirect(load)
	r.isAbandoned = transport.HasEnded(l.caller) || l.call.Err() != nil
	close(r.returned)
	report(r.sent())
	l.running.Done()
	if isLate {
		r.offer(l.group.client.transport, l.group.name)
	}
	close(r.settled)
}

// runOf returns the last run of a key, or nil.
func (l *loader[V]) runOf(key string) *run {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.runs[key]
}

// conclude handles the cluster's answer for a key that this call's getter may have loaded.
func (l *loader[V]) conclude(ctx context.Context, outcome *transport.KeyResult) {
	if !l.started.Load() {
		return
	}
	r := l.runOf(outcome.Key)
	if r == nil {
		return
	}
	client := l.group.client
	_, hasDeadline := ctx.Deadline()
	switch {
	case outcome.Failure == nil:
		// An answer that was cached before, as in a refresh, says nothing about the run.
		if r.hasReturned() && len(outcome.Result.Value) == len(r.results[outcome.Key].local.Value) {
			client.checkSize(ctx, l.group.name, outcome.Key, r.results[outcome.Key].sent)
		}
	case outcome.Failure.Code == codes.DeadlineExceeded && hasDeadline:
		// The load has timed out, but the context may allow the getter more time.
		*outcome = r.await(ctx, client.transport, outcome.Key)
	}
}

// setFailed ignores nil.
func (l *loader[V]) setFailed(key string, err error) {
	if err == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed == nil {
		l.failed = KeyErrors{}
	}
	l.failed[key] = err
}

// withCause adds the getter's own error to that of a read. l may be nil.
func (l *loader[V]) withCause(key string, err error) error {
	if l == nil || err == nil {
		return err
	}
	l.mu.Lock()
	own := l.failed[key]
	l.mu.Unlock()
	if errors.Is(own, ErrNotFound) {
		if err == ErrNotFound {
			return own
		}
	} else if failure, ok := err.(*Error); ok && failure.kind == ErrLoader {
		failure.cause = own
	}
	return err
}

func (l *loader[V]) keepOriginal(key string, value V) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.originals == nil {
		l.originals = make(map[string]V)
	}
	l.originals[key] = value
}

func (l *loader[V]) original(key string) (V, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	value, ok := l.originals[key]
	return value, ok
}

// explainExit is for a getter that did not return. No handler of the application could recover on this goroutine.
func (l *loader[V]) explainExit(recovered any) error {
	if recovered == nil {
		return errors.New("the getter called runtime.Goexit")
	}
	l.group.client.logger.Error("a getter panicked", "panic", recovered, "stack", string(debug.Stack()))
	return fmt.Errorf("the getter panicked: %v", recovered)
}

func (l *loader[V]) convert(key string, loaded Loaded[V], getterErr error) runResult {
	result, err := l.encode(loaded, getterErr)
	if err != nil {
		result = failedResult(err)
	} else if getterErr == nil && result.ContentType == jsoncheck.Incomplete {
		l.keepOriginal(key, loaded.Value)
	}
	converted := runResult{sent: result, local: wire.FromGetter(result), err: cmp.Or(err, getterErr)}
	if size := len(result.GetValue()); size > maxLoadedBytes {
		l.group.client.warnOfSize(l.group.name, key, size)
		converted.err = invalidArgument("the getter's value has %d bytes; the limit is %d", size, maxLoadedBytes)
		converted.sent = failedResult(converted.err)
	}
	l.setFailed(key, converted.err)
	return converted
}

func (l *loader[V]) encode(loaded Loaded[V], getterErr error) (*cachepb.GetterResult, error) {
	if getterErr != nil && !errors.Is(getterErr, ErrNotFound) {
		return nil, getterErr
	}
	result, err := metadataOf(loaded)
	if err != nil {
		return nil, err
	}
	if getterErr != nil {
		result.Outcome = &cachepb.GetterResult_NotFound{NotFound: &cachepb.NotFound{}}
		return result, nil
	}
	data, err := l.group.codec.Marshal(loaded.Value)
	if err != nil {
		return nil, fmt.Errorf("%w: encoding the getter's value: %w", ErrCodec, err)
	}
	result.Outcome = &cachepb.GetterResult_Value{Value: data}
	result.ContentType = cmp.Or(result.ContentType, string(l.group.fingerprint))
	if l.group.reportLoss(loaded.Value, data) {
		// It still releases all waiters at once, who then run their own getters.
		result.ContentType = jsoncheck.Incomplete
		result.TtlMs = new(uint64(0))
	}
	return result, nil
}
