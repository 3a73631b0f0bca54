// The atomic operations of key-value groups. They are never resent once a node may have applied them.

package groupcache

import (
	"cmp"
	"context"
	"time"

	"groupcache.example/client/go/internal/cachepb"
)

// SetIfMissing stores a value if the key does not exist, and reports whether it did.
//
// Like all atomic operations, it requires a key-value group, and can fail with [ErrOutcomeUnknown].
func (g *Group[V]) SetIfMissing(ctx context.Context, key string, value V, options ...WriteOption) (bool, error) {
	request := &cachepb.UpdateRequest{Condition: cachepb.Condition_CONDITION_MISSING}
	response, err := g.updateValue(ctx, key, value, request, options)
	return response.GetConditionHolds(), err
}

// SetIfPresent atomically stores a value if the key exists, and reports whether it did.
func (g *Group[V]) SetIfPresent(ctx context.Context, key string, value V, options ...WriteOption) (bool, error) {
	request := &cachepb.UpdateRequest{Condition: cachepb.Condition_CONDITION_PRESENT}
	response, err := g.updateValue(ctx, key, value, request, options)
	return response.GetConditionHolds(), err
}

// CompareAndSet atomically stores a value if the current one has this ETag from [Group.GetEntry], and reports whether it
// did.
func (g *Group[V]) CompareAndSet(
	ctx context.Context, key string, etag ETag, value V, options ...WriteOption,
) (bool, error) {
	request := &cachepb.UpdateRequest{Condition: cachepb.Condition_CONDITION_ETAG, Etag: string(etag)}
	response, err := g.updateValue(ctx, key, value, request, options)
	return response.GetConditionHolds(), err
}

// CompareAndRemove atomically removes a key if its value has this ETag, and reports whether it did.
func (g *Group[V]) CompareAndRemove(ctx context.Context, key string, etag ETag) (bool, error) {
	response, err := g.update(ctx, key, &cachepb.UpdateRequest{
		Condition: cachepb.Condition_CONDITION_ETAG,
		Etag:      string(etag),
		Action:    &cachepb.UpdateRequest_Remove{},
	})
	return response.GetConditionHolds(), err
}

// Swap atomically stores a value, and returns the previous one if the key existed. If that cannot be decoded, existed is
// true, the error is [ErrCodec], and the new value has been stored.
func (g *Group[V]) Swap(
	ctx context.Context, key string, value V, options ...WriteOption,
) (previous V, existed bool, err error) {
	response, err := g.updateValue(ctx, key, value, &cachepb.UpdateRequest{FormerValueWanted: true}, options)
	if err != nil || response.FormerEtag == nil {
		return previous, false, err
	}
	previous, err = g.decode(response.FormerValue)
	return previous, true, err
}

// Take atomically removes a key and returns its value, or [ErrNotFound]. Only one of several callers gets the value. The
// key is also removed if the value cannot be decoded.
func (g *Group[V]) Take(ctx context.Context, key string) (V, error) {
	request := &cachepb.UpdateRequest{Action: &cachepb.UpdateRequest_Remove{}, FormerValueWanted: true}
	response, err := g.update(ctx, key, request)
	if err != nil || response.FormerEtag == nil {
		var zero V
		return zero, cmp.Or(err, ErrNotFound)
	}
	return g.decode(response.FormerValue)
}

// Add atomically adds to a counter, and returns the sum. A counter is stored in decimal digits, whatever the codec. A
// missing key counts as 0, and only then does [WithTTL] apply.
func (g *Group[V]) Add(ctx context.Context, key string, delta int64, options ...WriteOption) (int64, error) {
	request := &cachepb.UpdateRequest{Action: &cachepb.UpdateRequest_Add{Add: delta}}
	response, err := g.update(ctx, key, request, options...)
	return response.GetSum(), err
}

// Expire atomically sets the TTL of a key, capped at the group's, and reports whether the key existed. A TTL of 0 or less
// removes it.
func (g *Group[V]) Expire(ctx context.Context, key string, ttl time.Duration) (bool, error) {
	request := &cachepb.UpdateRequest{Action: &cachepb.UpdateRequest_Expire{}}
	if ttl <= 0 {
		request.Action = &cachepb.UpdateRequest_Remove{}
	}
	response, err := g.update(ctx, key, request, WithTTL(max(ttl, 0)))
	return response.GetFormerEtag() != "", err
}

func (g *Group[V]) updateValue(
	ctx context.Context, key string, value V, request *cachepb.UpdateRequest, options []WriteOption,
) (*cachepb.UpdateResponse, error) {
	data, err := g.encode(value)
	if err != nil {
		return nil, g.counters.countWrite(err)
	}
	g.reportLoss(value, data)
	request.Action = &cachepb.UpdateRequest_Set{Set: data}
	return g.update(ctx, key, request, options...)
}

func (g *Group[V]) update(
	ctx context.Context, key string, request *cachepb.UpdateRequest, options ...WriteOption,
) (*cachepb.UpdateResponse, error) {
	o, err := applyOptions(options)
	if len(o.tags) > 0 || o.sourceVersion != nil {
		err = invalidArgument("atomic operations take neither tags nor a source version")
	}
	if err := cmp.Or(g.checkKey(key), checkText("ETag", request.Etag), err); err != nil {
		return nil, g.counters.countWrite(err)
	}
	request.Group = g.name
	request.Key = []byte(key)
	request.TtlMs = ttlMillis(o.ttl)
	request.ContentType = o.contentType
	response, failure := g.client.transport.Update(ctx, request)
	return response, g.counters.countWrite(updateErrorOf(failure))
}
