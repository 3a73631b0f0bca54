// Typed groups, and their reads.

package groupcache

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"reflect"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/jsoncheck"
	"groupcache.example/client/go/internal/near"
	"groupcache.example/client/go/internal/transport"
	"groupcache.example/client/go/internal/wire"
)

// The client checks keys and names, because a message that the node cannot read would also fail the other calls on its
// stream.
const maxKeyBytes = transport.MaxKeyBytes

// Group reads and writes the values of one group. It is safe for concurrent use.
//
// A key is any non-empty string of bytes, up to the group's limit (1,024 bytes by default).
type Group[V any] struct {
	groupConfig[V]
	// On a cache line of their own, which hits write while other cores read the configuration.
	_        [64]byte
	counters counters
}

// groupConfig is the immutable part of a handle.
type groupConfig[V any] struct {
	client      *Client
	name        string
	nameErr     error
	codec       Codec[V]
	fingerprint jsoncheck.Fingerprint
	near        *near.Cache
	fallback    bool
	localRuns   *localRuns
}

// NewGroup returns a handle for a group that the cluster's configuration defines. It does not contact the cluster.
func NewGroup[V any](client *Client, name string, codec Codec[V]) *Group[V] {
	nameErr := cmp.Or(checkLength("group name", name), checkText("group name", name))
	return &Group[V]{groupConfig: groupConfig[V]{
		client: client, name: name, nameErr: nameErr, codec: codec, fingerprint: fingerprintOf(codec),
		localRuns: localRunsFor(codec),
	}}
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
	// Near is true if the value came from the near cache.
	Near bool
	// Fallback is true if a getter has loaded the value without the cluster.
	Fallback bool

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
	return g.get(ctx, key, nil)
}

// GetEntry is like [Group.Get], but also returns the value's metadata.
func (g *Group[V]) GetEntry(ctx context.Context, key string) (Entry[V], error) {
	entry, data, err := g.getEntry(ctx, key, nil)
	if err == nil {
		entry.ETag = ETag(fmt.Sprintf("%016x", xxhash.Sum64(data)))
	}
	return entry, err
}

// GetMany returns the values of any number of keys. Keys that do not exist are absent from the map.
//
// If some keys cannot be read, it returns the values of the others together with a [KeyErrors].
func (g *Group[V]) GetMany(ctx context.Context, keys []string) (map[string]V, error) {
	return g.getMany(ctx, keys, nil)
}

func (g *Group[V]) get(ctx context.Context, key string, getter Getter[V]) (V, error) {
	if g.near != nil {
		if found := g.near.GetNow(key); found != nil {
			if value, err := g.valueOf(&found.Result, getter != nil); getter == nil || !isUndecodable(err) {
				g.counters.countNearRead(err)
				return value, err
			}
		}
	}
	return g.fetch(ctx, key, getter, new(transport.KeyResult))
}

// getEntry also returns the encoded value.
func (g *Group[V]) getEntry(ctx context.Context, key string, getter Getter[V]) (Entry[V], []byte, error) {
	if g.near != nil {
		now := time.Now()
		if found := g.near.Get(key, near.At(now)); found != nil {
			result := found.Aged(near.At(now))
			if value, err := g.valueOf(&result, getter != nil); getter == nil || !isUndecodable(err) {
				g.counters.countNearRead(err)
				if err != nil {
					return Entry[V]{}, nil, err
				}
				entry := entryOf(value, &result, now)
				entry.Near = true
				return entry, result.Value, nil
			}
		}
	}
	var outcome transport.KeyResult
	value, err := g.fetch(ctx, key, getter, &outcome)
	if err != nil {
		return Entry[V]{}, nil, err
	}
	return entryOf(value, &outcome.Result, time.Now()), outcome.Result.Value, nil
}

func entryOf[V any](value V, result *wire.Result, now time.Time) Entry[V] {
	entry := Entry[V]{
		Value:         value,
		Age:           fromMillis(result.AgeMillis),
		Stale:         result.Source == cachepb.Source_SOURCE_STALE,
		SourceVersion: result.SourceVersion,
		Fallback:      result.Direct,
	}
	if !jsoncheck.IsFingerprint(result.ContentType) {
		entry.ContentType = result.ContentType
	}
	if result.Expires {
		entry.Expires = now.Add(fromMillis(result.TTLMillis))
	}
	return entry
}

func (g *Group[V]) getMany(ctx context.Context, keys []string, l *loader[V]) (map[string]V, error) {
	values := make(map[string]V, len(keys))
	failed := KeyErrors{}
	record := func(key string, value V, err error) {
		if err == nil {
			values[key] = value
		} else if err != ErrNotFound {
			failed[key] = l.withCause(key, err)
		}
	}
	now := near.Now()
	seen := make(map[string]bool, len(keys))
	wanted := make([]string, 0, len(keys))
	for _, key := range keys {
		if seen[key] {
			continue
		}
		seen[key] = true
		if err := g.checkKey(key); err != nil {
			g.counters.getErrors.Add(1)
			failed[key] = err
			continue
		}
		if found := g.near.Get(key, now); found != nil {
			if value, err := g.valueOf(&found.Result, l != nil); l == nil || !isUndecodable(err) {
				g.counters.countNearRead(err)
				record(key, value, err)
				continue
			}
		}
		wanted = append(wanted, key)
	}
	var unusable []transport.KeyResult
	for _, outcome := range g.fetchMany(ctx, wanted, l) {
		value, err := g.valueOrFailure(&outcome, l)
		if l != nil && needsReload(&outcome, err) {
			unusable = append(unusable, outcome)
			continue
		}
		g.counters.countRead(outcome.Result.Source, err)
		record(outcome.Key, value, err)
	}
	for _, outcome := range g.reload(ctx, l, unusable) {
		value, err := g.valueOrFailure(&outcome, l)
		g.counters.countRead(outcome.Result.Source, err)
		record(outcome.Key, value, err)
	}
	if len(failed) > 0 {
		return values, failed
	}
	return values, nil
}

// fetch reads a key that is not in the near cache, and fills in outcome. getter may be nil.
func (g *Group[V]) fetch(ctx context.Context, key string, getter Getter[V], outcome *transport.KeyResult) (V, error) {
	if err := g.checkKey(key); err != nil && (g.localRuns == nil || g.nameErr != nil) {
		g.counters.getErrors.Add(1)
		var zero V
		return zero, err
	}
	var l *loader[V]
	if getter != nil {
		l = g.newLoader(ctx, getter, nil)
		defer g.endCall(l)
	}
	outcome.Key = key
	if l != nil && g.localRuns != nil {
		g.readAsLibrary(ctx, l, key, outcome)
	} else {
		g.read(ctx, l, key, outcome)
	}
	value, err := g.valueOrFailure(outcome, l)
	if l != nil && needsReload(outcome, err) {
		*outcome = g.reload(ctx, l, []transport.KeyResult{*outcome})[0]
		value, err = g.valueOrFailure(outcome, l)
	}
	g.counters.countRead(outcome.Result.Source, err)
	return value, l.withCause(key, err)
}

// read asks the cluster for one key. l may be nil.
func (g *Group[V]) read(ctx context.Context, l *loader[V], key string, outcome *transport.KeyResult) {
	options := g.readOptions(l)
	outcome.Failure = g.client.transport.Get(ctx, &options, key, &outcome.Result)
	if options.HasFallback && outcome.Failure.NoNodeCanServe() {
		*outcome = g.loadDirectly(ctx, l, []string{key})[0]
	} else if l != nil {
		l.conclude(ctx, outcome)
	}
}

func (g *Group[V]) fetchMany(ctx context.Context, keys []string, l *loader[V]) []transport.KeyResult {
	if len(keys) == 0 {
		return nil
	}
	options := g.readOptions(l)
	all := g.client.transport.GetMany(ctx, &options, keys)
	outcomes := all[:0]
	var unserved []string
	for _, outcome := range all {
		if options.HasFallback && outcome.Failure.NoNodeCanServe() {
			unserved = append(unserved, outcome.Key)
			continue
		}
		if l != nil {
			l.conclude(ctx, &outcome)
		}
		outcomes = append(outcomes, outcome)
	}
	return append(outcomes, g.loadDirectly(ctx, l, unserved)...)
}

// Direct loads are shared by the handles of a group that can decode each other's values.
type directScope struct {
	group string
	codec reflect.Type
}

func (g *Group[V]) loadDirectly(ctx context.Context, l *loader[V], keys []string) []transport.KeyResult {
	if len(keys) == 0 {
		return nil
	}
	g.counters.fallbacks.Add(uint64(len(keys)))
	scope := directScope{g.name, reflect.TypeOf(g.codec)}
	loads, ok := g.client.directLoads.Load(scope)
	if !ok {
		loads, _ = g.client.directLoads.LoadOrStore(scope, g.client.transport.NewDirectLoads())
	}
	return loads.(*transport.DirectLoads).Load(ctx, l, keys)
}

// reload runs the getter in place of values that this call cannot use.
func (g *Group[V]) reload(ctx context.Context, l *loader[V], unusable []transport.KeyResult) []transport.KeyResult {
	if len(unusable) == 0 {
		return nil
	}
	ages := make(map[string]time.Duration)
	var undecodable []string
	var incomplete []string
	for _, outcome := range unusable {
		ages[outcome.Key] = fromMillis(outcome.Result.AgeMillis)
		if outcome.Result.ContentType == jsoncheck.Incomplete {
			incomplete = append(incomplete, outcome.Key)
		} else {
			undecodable = append(undecodable, outcome.Key)
		}
	}
	var outcomes []transport.KeyResult
	for _, outcome := range g.loadDirectly(ctx, l, undecodable) {
		if _, err := g.valueOrFailure(&outcome, l); err == errIncomplete {
			incomplete = append(incomplete, outcome.Key)
		} else {
			outcomes = append(outcomes, outcome)
		}
	}
	if len(incomplete) > 0 {
		// Calls can share only encoded values.
		g.counters.fallbacks.Add(uint64(len(incomplete)))
		outcomes = append(outcomes, g.client.transport.NewDirectLoads().Load(ctx, l, incomplete)...)
	}
	for _, outcome := range outcomes {
		if ages[outcome.Key] < minRepairAge {
			continue
		}
		// A process that cannot do better leaves the value to those that can read it.
		if _, err := g.valueOrFailure(&outcome, l); !isUndecodable(err) {
			g.client.repairs.start(g.client.transport, repairKey{g.name, outcome.Key})
		}
	}
	return outcomes
}

// Most reads never start their loader. One of another value type is dropped: a pool in each handle would make
// short-lived handles expensive.
var unusedLoaders sync.Pool

func (g *Group[V]) newLoader(ctx context.Context, one Getter[V], many BatchGetter[V]) *loader[V] {
	l, ok := unusedLoaders.Get().(*loader[V])
	if !ok {
		l = new(loader[V])
	}
	*l = loader[V]{group: g, caller: ctx, one: one, many: many}
	return l
}

// endCall is for the loader of a read that has ended. One that was started may still be running.
func (g *Group[V]) endCall(l *loader[V]) {
	if l.started.Load() {
		l.endCall()
		return
	}
	*l = loader[V]{}
	unusedLoaders.Put(l)
}

func (g *Group[V]) readOptions(l *loader[V]) transport.ReadOptions {
	options := transport.ReadOptions{Group: g.name, Near: g.near}
	if l != nil {
		options.Getter = l
		options.HasFallback = g.fallback
	}
	return options
}

// valueOrFailure prefers the getter's own value to an incomplete copy. l may be nil.
func (g *Group[V]) valueOrFailure(outcome *transport.KeyResult, l *loader[V]) (V, error) {
	if outcome.Failure != nil {
		var zero V
		return zero, newError(outcome.Failure)
	}
	value, err := g.valueOf(&outcome.Result, l != nil)
	if err == errIncomplete {
		if original, ok := l.original(outcome.Key); ok {
			return original, nil
		}
	}
	return value, err
}

var errIncomplete = fmt.Errorf("%w: JSON has not preserved the value", ErrCodec)

// valueOf rejects a value that lacks a field, if the call can load a better one.
func (g *Group[V]) valueOf(result *wire.Result, hasGetter bool) (V, error) {
	var zero V
	if !result.Found {
		return zero, ErrNotFound
	}
	if hasGetter && result.ContentType == jsoncheck.Incomplete {
		return zero, errIncomplete
	}
	value, err := g.decode(result.Value)
	if err != nil || !hasGetter || g.fingerprint.Trusts(result.ContentType) {
		return value, err
	}
	if err := g.fingerprint.Check(result.ContentType, result.Value, value); err != nil {
		const message = "cached values are loaded again; if this outlasts a deploy, give all their writers the same fields"
		g.client.warnOnce(g.name, message, err)
		return value, fmt.Errorf("%w: %w", ErrCodec, err)
	}
	return value, nil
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

// reportLoss logs and counts a value that its encoding has not preserved, and returns whether this is one.
func (g *Group[V]) reportLoss(value V, data []byte) bool {
	err := findLoss(g.codec, value, data)
	if err == nil {
		return false
	}
	const message = "JSON loses part of a value, so calls with a getter load it each time, and other reads lack that part; " +
		"change the type or the codec, or tag the field `groupcache:\"transient\"`"
	g.client.warnOnce(g.name, message, err)
	g.counters.lossyValues.Add(1)
	return true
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
