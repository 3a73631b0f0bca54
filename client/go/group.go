// Typed groups, and their reads.

package groupcache

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/cespare/xxhash/v2"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/transport"
	"groupcache.example/client/go/internal/wire"
)

// The highest limit that a group can have. The client checks keys and names, because a message that the node cannot
// read would also fail the other calls on its stream.
const maxKeyBytes = 8192

// Group reads and writes the values of one group. It is safe for concurrent use.
//
// A key is any non-empty string of bytes, up to the group's limit (1,024 bytes by default).
type Group[V any] struct {
	transport *transport.Transport
	name      string
	nameErr   error
	codec     Codec[V]
	counters  counters
}

// NewGroup returns a handle for a group that the cluster's configuration defines. It does not contact the cluster.
func NewGroup[V any](client *Client, name string, codec Codec[V]) *Group[V] {
	nameErr := cmp.Or(checkLength("group name", name), checkText("group name", name))
	return &Group[V]{transport: client.transport, name: name, nameErr: nameErr, codec: codec}
}

// ETag identifies the bytes of a value. It is the ETag of the HTTP API, without quotes.
type ETag string

// Entry is a value with its metadata.
type Entry[V any] struct {
	Value V
	// ETag is for [Group.CompareAndSet] and [Group.CompareAndRemove].
	ETag ETag
	// Expires is when the value expires, by this process's clock. It is zero if the value does not expire.
	Expires time.Time
	// Age is the time since the value was loaded.
	Age time.Duration
	// Stale is true for an expired value, which the group serves during a refresh or while its loader fails.
	Stale bool
	// ContentType is the media type, if the value has one.
	ContentType string
	// SourceVersion is the version in the data source, or 0.
	SourceVersion uint64

	_ struct{} // Fields may be added.
}

// Name returns the name of the group.
func (g *Group[V]) Name() string {
	return g.name
}

// Stats returns the counters of the calls made through g.
func (g *Group[V]) Stats() GroupStats {
	return g.counters.snapshot()
}

// Get returns the value of a key, or [ErrNotFound].
//
// On a miss in a read-through group, the key's owner calls the loader, once for all callers in the cluster. Canceling
// the context does not affect the other callers.
func (g *Group[V]) Get(ctx context.Context, key string) (V, error) {
	result, err := g.fetch(ctx, key)
	return g.finishRead(&result, err)
}

// GetEntry is like [Group.Get], but also returns the value's metadata.
func (g *Group[V]) GetEntry(ctx context.Context, key string) (Entry[V], error) {
	result, err := g.fetch(ctx, key)
	value, err := g.finishRead(&result, err)
	if err != nil {
		return Entry[V]{}, err
	}
	entry := Entry[V]{
		Value:         value,
		ETag:          ETag(fmt.Sprintf("%016x", xxhash.Sum64(result.Value))),
		Age:           fromMillis(result.AgeMillis),
		Stale:         result.Source == cachepb.Source_SOURCE_STALE,
		ContentType:   result.ContentType,
		SourceVersion: result.SourceVersion,
	}
	if result.Expires {
		entry.Expires = time.Now().Add(fromMillis(result.TTLMillis))
	}
	return entry, nil
}

// GetMany returns the values of any number of keys. Keys that do not exist are absent from the map.
//
// If some keys cannot be read, it returns the values of the others together with a [KeyErrors].
func (g *Group[V]) GetMany(ctx context.Context, keys []string) (map[string]V, error) {
	values := make(map[string]V, len(keys))
	failed := KeyErrors{}
	record := func(key string, result wire.Result, err error) {
		if value, err := g.finishRead(&result, err); err == nil {
			values[key] = value
		} else if err != ErrNotFound {
			failed[key] = err
		}
	}
	seen := make(map[string]bool, len(keys))
	wanted := make([]string, 0, len(keys))
	for _, key := range keys {
		if err := g.checkKey(key); err != nil {
			record(key, wire.Result{}, err)
		} else if !seen[key] {
			seen[key] = true
			wanted = append(wanted, key)
		}
	}
	for _, outcome := range g.transport.GetMany(ctx, g.name, wanted) {
		record(outcome.Key, outcome.Result, errorOf(outcome.Failure))
	}
	if len(failed) > 0 {
		return values, failed
	}
	return values, nil
}

func (g *Group[V]) fetch(ctx context.Context, key string) (wire.Result, error) {
	if err := g.checkKey(key); err != nil {
		return wire.Result{}, err
	}
	result, failure := g.transport.Get(ctx, g.name, key)
	return result, errorOf(failure)
}

// finishRead decodes and counts the outcome for one key.
func (g *Group[V]) finishRead(result *wire.Result, err error) (V, error) {
	var value V
	if err == nil && !result.Found {
		err = ErrNotFound
	}
	if err == nil {
		value, err = g.decode(result.Value)
	}
	g.counters.countRead(result.Source, err)
	return value, err
}

func (g *Group[V]) decode(data []byte) (V, error) {
	value, err := g.codec.Unmarshal(data)
	if err != nil {
		var zero V
		return zero, fmt.Errorf("%w: decoding a value of the group %s: %w", ErrCodec, g.name, err)
	}
	return value, nil
}

func (g *Group[V]) encode(value V) ([]byte, error) {
	data, err := g.codec.Marshal(value)
	if err != nil {
		return nil, fmt.Errorf("%w: encoding a value of the group %s: %w", ErrCodec, g.name, err)
	}
	return data, nil
}

func (g *Group[V]) checkKey(key string) error {
	if g.nameErr != nil {
		return g.nameErr
	}
	return checkLength("key", key)
}

func checkLength(what, text string) error {
	if text == "" {
		return invalidArgument("the %s is empty", what)
	}
	if len(text) > maxKeyBytes {
		return invalidArgument("the %s has %d bytes; no group allows more than %d", what, len(text), maxKeyBytes)
	}
	return nil
}

func fromMillis(millis uint64) time.Duration {
	return time.Duration(min(millis, uint64(math.MaxInt64/time.Millisecond))) * time.Millisecond
}
