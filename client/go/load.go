// Reads that load missing values with the application's own function.

package groupcache

import (
	"context"
	"time"
)

// Loaded is the result of a getter for one key.
type Loaded[V any] struct {
	// Value must not be modified after the getter has returned.
	Value V
	// TTL shortens the group's TTL, unless it is 0. If it is negative, the result is returned but not cached.
	TTL time.Duration
	// Tags are for [Group.RemoveTags]. Like TTL, they also apply if the key is not found.
	Tags []string
	// ContentType is the media type with which HTTP clients receive the value.
	ContentType string
	// SourceVersion is the version in the data source, or 0. See [Group.RemoveVersioned].
	SourceVersion uint64

	_ struct{} // Fields may be added.
}

// Getter reads a key from the data source. It returns [ErrNotFound] if the key does not exist. Any other error, or a
// panic, fails all callers that wait for the key, and is not cached.
//
// It must read the source after it has been called. A value that was read earlier, or in a transaction that began
// earlier, can undo a Remove. Its result is shared, so whatever distinguishes two results belongs in the key.
//
// It runs on a goroutine of its own. ctx has the values of the caller's context, and ends with the group's load timeout
// or when the result is no longer needed. If the caller's context has a later deadline, the caller waits for its getter,
// and ctx lasts, until then. A late value is cached if nothing has invalidated its key since the getter began.
//
// Pass ctx to the getter's own calls of the cache, so that they do not queue behind the calls that wait for them. The
// getter can run on after its call has returned, so it must not use resources that end with the call.
type Getter[V any] func(ctx context.Context, key string) (Loaded[V], error)

// BatchGetter is a [Getter] for several keys. If it returns no error, the keys that are absent from the map do not exist.
//
// An error fails all keys, unless it is a [KeyErrors]. In that case each key needs either a value or an error of its own,
// which may be [ErrNotFound].
type BatchGetter[V any] func(ctx context.Context, keys []string) (map[string]Loaded[V], error)

// GetOrLoad is like [Group.Get] in a group with `loader: Caller`. On a miss, one of the callers in the whole cluster
// that wait for the key runs its getter, and all get the result. If that caller gives up or dies, the next one takes
// over. A group with another loader uses that instead.
//
// If the codec cannot decode the cached value, the getter runs directly, and the value is removed once it is 10 s old.
//
// If the getter fails, the error matches [ErrLoader]. For the caller that has run it, it also wraps the getter's error.
func (g *Group[V]) GetOrLoad(ctx context.Context, key string, getter Getter[V]) (V, error) {
	if getter == nil {
		var zero V
		return zero, errNilGetter
	}
	return g.get(ctx, key, getter)
}

// GetOrLoadEntry is like [Group.GetOrLoad], but also returns the value's metadata. It does not compute the ETag, which
// only the operations of key-value groups take.
func (g *Group[V]) GetOrLoadEntry(ctx context.Context, key string, getter Getter[V]) (Entry[V], error) {
	if getter == nil {
		return Entry[V]{}, errNilGetter
	}
	entry, _, err := g.getEntry(ctx, key, getter)
	return entry, err
}

// GetOrLoadMany combines [Group.GetMany] and [Group.GetOrLoad]. The getter receives only missing keys that nobody else is
// loading. Each node asks for its own keys, so it can be called several times, also concurrently.
func (g *Group[V]) GetOrLoadMany(ctx context.Context, keys []string, getter BatchGetter[V]) (map[string]V, error) {
	if getter == nil {
		return nil, errNilGetter
	}
	l := g.newLoader(ctx, nil, getter)
	defer g.endCall(l)
	return g.getMany(ctx, keys, l)
}

// WithFallback returns a new handle whose GetOrLoad calls run their getter directly if no node can serve them, or all
// hang. Those loads are not cached. A client runs one at a time for each key, and calls that arrive meanwhile share the
// next one. Writes still fail.
func (g *Group[V]) WithFallback() *Group[V] {
	handle := &Group[V]{groupConfig: g.groupConfig}
	handle.fallback = true
	return handle
}

var errNilGetter = invalidArgument("the getter is nil")
