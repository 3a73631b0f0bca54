// Set and the removals.

package groupcache

import (
	"cmp"
	"context"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/jsoncheck"
	"groupcache.example/client/go/internal/transport"
)

// Set stores a value. Once it succeeds, no node serves the old one. It does not write to the data source, so update that
// first. In a read-through group, a Set that is slow or loses its reply may only invalidate the key. After
// [ErrOutcomeUnknown] the value may have been stored, but it cannot replace one that is written afterwards.
// If it fails, the client removes the key later, as for [Group.Remove]; it never stores the value later.
func (g *Group[V]) Set(ctx context.Context, key string, value V, options ...WriteOption) error {
	o, optionsErr := applyOptions(options)
	data, codecErr := g.encode(value)
	if err := cmp.Or(g.checkKey(key), optionsErr, codecErr); err != nil {
		return g.counters.countWrite(err)
	}
	if g.reportLoss(value, data) {
		o.contentType = cmp.Or(o.contentType, jsoncheck.Incomplete)
	}
	request := &cachepb.SetRequest{
		Group:         g.name,
		Key:           []byte(key),
		Value:         data,
		TtlMs:         ttlMillis(o.ttl),
		SourceVersion: o.sourceVersion,
		ContentType:   o.contentType,
		Tags:          o.tags,
	}
	removal := transport.Removal{Kind: transport.SetKey, Group: g.name, SourceVersion: request.GetSourceVersion()}
	return g.write(removal, []string{key}, func() *transport.Failure { return g.client.transport.Set(ctx, request) })
}

// Remove invalidates a key. Once it succeeds, no node serves the old value, not even from a load that was running.
// Update the data source first.
//
// If it fails, the old value may still be served. In a read-through group, the client then repeats the removal in the
// background until it succeeds, unless a node has rejected it for good. It keeps up to 10,000 keys and 1,000 tags or
// prefixes, until [Client.Close]. [ClientStats] counts the pending and the lost ones.
func (g *Group[V]) Remove(ctx context.Context, key string) error {
	return g.remove(ctx, key, nil)
}

// RemoveVersioned is like [Group.Remove], but passes the key's new version in the data source. Values with a lower
// version, as from a lagging replica, are then not cached. It requires a read-through group.
func (g *Group[V]) RemoveVersioned(ctx context.Context, key string, sourceVersion uint64) error {
	return g.remove(ctx, key, &sourceVersion)
}

func (g *Group[V]) remove(ctx context.Context, key string, sourceVersion *uint64) error {
	request := &cachepb.RemoveRequest{Group: g.name, Key: []byte(key), SourceVersion: sourceVersion}
	removal := transport.Removal{Kind: transport.RemovedKey, Group: g.name, SourceVersion: request.GetSourceVersion()}
	return g.write(removal, []string{key}, func() *transport.Failure { return g.client.transport.Remove(ctx, request) })
}

// RemoveMany is [Group.Remove] for any number of keys. It is not atomic: a long list takes several calls.
func (g *Group[V]) RemoveMany(ctx context.Context, keys []string) error {
	return g.writeChunks(transport.RemovedKey, keys, func(keys []string) *transport.Failure {
		request := &cachepb.RemoveManyRequest{Group: g.name, Keys: transport.AsBytes(keys)}
		return g.client.transport.RemoveMany(ctx, request)
	})
}

// RemoveTags is [Group.Remove] for the values that have any of these tags, from their loader or from [WithTags]. It
// requires a read-through group.
func (g *Group[V]) RemoveTags(ctx context.Context, tags ...string) error {
	if err := checkText("tag", tags...); err != nil {
		return g.counters.countWrite(err)
	}
	return g.writeChunks(transport.RemovedTag, tags, func(tags []string) *transport.Failure {
		request := &cachepb.RemoveMatchingRequest{Group: g.name, Tags: tags}
		return g.client.transport.RemoveMatching(ctx, request)
	})
}

// RemovePrefixes is [Group.Remove] for the keys that start with any of these non-empty prefixes. It requires a
// read-through group.
func (g *Group[V]) RemovePrefixes(ctx context.Context, prefixes ...string) error {
	return g.writeChunks(transport.RemovedPrefix, prefixes, func(prefixes []string) *transport.Failure {
		request := &cachepb.RemoveMatchingRequest{Group: g.name, Prefixes: transport.AsBytes(prefixes)}
		return g.client.transport.RemoveMatching(ctx, request)
	})
}

// Flush is [Group.Remove] for all keys of the group.
func (g *Group[V]) Flush(ctx context.Context) error {
	request := &cachepb.FlushRequest{Group: g.name}
	removal := transport.Removal{Kind: transport.FlushedGroup, Group: g.name}
	return g.write(removal, []string{""}, func() *transport.Failure { return g.client.transport.Flush(ctx, request) })
}

// write makes a call. If that fails, the removal of names is repeated later.
func (g *Group[V]) write(removal transport.Removal, names []string, send func() *transport.Failure) error {
	if g.nameErr != nil {
		return g.counters.countWrite(g.nameErr)
	}
	failure := send()
	g.client.transport.Keep(failure, removal, names...)
	return g.counters.countWrite(writeErrorOf(failure))
}

func (g *Group[V]) writeChunks(kind transport.RemovalKind, items []string, send func([]string) *transport.Failure) error {
	removal := transport.Removal{Kind: kind, Group: g.name}
	// The chunks after a failed one are not sent, so they must be repeated, too.
	remaining := items
	for chunk := range transport.Chunks(items) {
		if err := g.write(removal, remaining, func() *transport.Failure { return send(chunk) }); err != nil {
			return err
		}
		remaining = remaining[len(chunk):]
	}
	return nil
}
