// Calls a getter, and converts what it returns into results that a node accepts.

package groupcache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/jsoncheck"
)

// The limits of nodes. Far above them, a result would not fit into a message, which would fail the whole stream.
const (
	maxLoadedBytes      = 8 << 20
	maxTags             = 1024
	maxTagBytes         = 16 << 10
	maxContentTypeBytes = 255
	maxErrorBytes       = 1024
)

// A loader is the getter of one call. Either one or many is set.
type loader[V any] struct {
	one     Getter[V]
	many    BatchGetter[V]
	group   *Group[V]
	started atomic.Bool

	mu sync.Mutex
	// Only the text of an error crosses the network, but this caller can have the original.
	failed KeyErrors
	// The values that JSON has not preserved.
	originals map[string]V
}

// Start implements transport.Getter.
func (l *loader[V]) Start(ctx context.Context, keys []string, report func([]*cachepb.GetterResult)) {
	l.started.Store(true)
	go l.load(ctx, keys, report)
}

func (l *loader[V]) load(ctx context.Context, keys []string, report func([]*cachepb.GetterResult)) {
	results := make([]*cachepb.GetterResult, 0, len(keys))
	defer func() {
		if len(results) < len(keys) {
			err := l.explainExit(recover())
			for _, key := range keys[len(results):] {
				results = append(results, l.convert(key, Loaded[V]{}, err))
			}
		}
		report(results)
	}()
	l.group.counters.getterCalls.Add(1)
	get := l.one
	if get == nil {
		get = splitBatch(l.many(ctx, slices.Clone(keys)))
	}
	for _, key := range keys {
		loaded, err := get(ctx, key)
		results = append(results, l.convert(key, loaded, err))
	}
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

func (l *loader[V]) convert(key string, loaded Loaded[V], getterErr error) *cachepb.GetterResult {
	result, err := l.encode(loaded, getterErr)
	if own := cmp.Or(err, getterErr); own != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.failed == nil {
			l.failed = KeyErrors{}
		}
		l.failed[key] = own
	}
	if err == nil {
		if getterErr == nil && result.ContentType == jsoncheck.Incomplete {
			l.keepOriginal(key, loaded.Value)
		}
		return result
	}
	message := err.Error()
	failure := &cachepb.GetterFailure{Message: strings.ToValidUTF8(message[:min(len(message), maxErrorBytes)], "\uFFFD")}
	return &cachepb.GetterResult{Outcome: &cachepb.GetterResult_Failure{Failure: failure}}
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
	if len(data) > maxLoadedBytes {
		return nil, invalidArgument("the getter's value has %d bytes; the limit is %d", len(data), maxLoadedBytes)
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

func metadataOf[V any](loaded Loaded[V]) (*cachepb.GetterResult, error) {
	if err := cmp.Or(checkText("tag", loaded.Tags...), checkText("content type", loaded.ContentType)); err != nil {
		return nil, err
	}
	if len(loaded.ContentType) > maxContentTypeBytes {
		return nil, invalidArgument("the content type has more than %d bytes", maxContentTypeBytes)
	}
	result := &cachepb.GetterResult{ContentType: loaded.ContentType}
	if loaded.SourceVersion != 0 {
		result.SourceVersion = new(loaded.SourceVersion)
	}
	if loaded.TTL < 0 {
		result.TtlMs = new(uint64(0))
	} else {
		result.TtlMs = ttlMillis(loaded.TTL)
	}
	// Even a result that is not cached needs its tags: a caller that came after their removal must not get it.
	result.Tags = slices.Clone(loaded.Tags)
	if len(loaded.Tags) > maxTags || len(strings.Join(loaded.Tags, "")) > maxTagBytes {
		// Still over the limit, so that the node knows that it lacks some of them.
		result.Tags = []string{strings.Repeat("x", maxTagBytes+1)}
	}
	return result, nil
}

// splitBatch returns a getter that looks keys up in the results of a [BatchGetter].
func splitBatch[V any](values map[string]Loaded[V], err error) Getter[V] {
	failed, perKey := err.(KeyErrors)
	if perKey && len(failed) == 0 {
		err = nil
	}
	if errors.Is(err, ErrNotFound) {
		// It is about some key, and must not have the others cached as missing.
		err = fmt.Errorf("the batch failed: %v", err)
	}
	return func(_ context.Context, key string) (Loaded[V], error) {
		loaded, found := values[key]
		switch {
		case failed[key] != nil:
			return loaded, failed[key]
		case found && (err == nil || perKey):
			return loaded, nil
		case err != nil:
			return loaded, err
		default:
			return loaded, ErrNotFound
		}
	}
}
