// Set and the removals. They are idempotent, so they are retried like reads.

package groupcache

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/transport"
)

// Set stores a value. Once it succeeds, no node serves the old one. It does not write to the data source, so update that
// first. After an error the value may or may not have been stored.
func (g *Group[V]) Set(ctx context.Context, key string, value V, options ...WriteOption) error {
	o, optionsErr := applyOptions(options)
	data, codecErr := g.encode(value)
	if err := cmp.Or(g.checkKey(key), optionsErr, codecErr); err != nil {
		return g.counters.countWrite(err)
	}
	return g.write(ctx, "Set", key, &cachepb.SetRequest{
		Group:         g.name,
		Key:           []byte(key),
		Value:         data,
		TtlMs:         ttlMillis(o.ttl),
		SourceVersion: o.sourceVersion,
		ContentType:   o.contentType,
		Tags:          o.tags,
	})
}

// Remove invalidates a key. Once it succeeds, no node serves the old value, not even from a load that was running.
// Update the data source first. If it fails, the old value may still be served: repeat it until it succeeds.
func (g *Group[V]) Remove(ctx context.Context, key string) error {
	return g.write(ctx, "Remove", key, &cachepb.RemoveRequest{Group: g.name, Key: []byte(key)})
}

// RemoveVersioned is like [Group.Remove], but passes the key's new version in the data source. Values with a lower
// version, as from a lagging replica, are then not cached. It requires a read-through group.
func (g *Group[V]) RemoveVersioned(ctx context.Context, key string, sourceVersion uint64) error {
	request := &cachepb.RemoveRequest{Group: g.name, Key: []byte(key), SourceVersion: &sourceVersion}
	return g.write(ctx, "Remove", key, request)
}

// RemoveMany is [Group.Remove] for any number of keys. It is not atomic: a long list takes several calls.
func (g *Group[V]) RemoveMany(ctx context.Context, keys []string) error {
	return g.writeChunks(ctx, "RemoveMany", keys, func(keys []string) proto.Message {
		return &cachepb.RemoveManyRequest{Group: g.name, Keys: transport.AsBytes(keys)}
	})
}

// RemoveTags is [Group.Remove] for the values that have any of these tags, from their loader or from [WithTags]. It
// requires a read-through group.
func (g *Group[V]) RemoveTags(ctx context.Context, tags ...string) error {
	if err := checkText("tag", tags...); err != nil {
		return g.counters.countWrite(err)
	}
	return g.writeChunks(ctx, "RemoveMatching", tags, func(tags []string) proto.Message {
		return &cachepb.RemoveMatchingRequest{Group: g.name, Tags: tags}
	})
}

// RemovePrefixes is [Group.Remove] for the keys that start with any of these non-empty prefixes. It requires a
// read-through group.
func (g *Group[V]) RemovePrefixes(ctx context.Context, prefixes ...string) error {
	return g.writeChunks(ctx, "RemoveMatching", prefixes, func(prefixes []string) proto.Message {
		return &cachepb.RemoveMatchingRequest{Group: g.name, Prefixes: transport.AsBytes(prefixes)}
	})
}

// Flush is [Group.Remove] for all keys of the group.
func (g *Group[V]) Flush(ctx context.Context) error {
	return g.write(ctx, "Flush", "", &cachepb.FlushRequest{Group: g.name})
}

func (g *Group[V]) write(ctx context.Context, method, key string, request proto.Message) error {
	if g.nameErr != nil {
		return g.counters.countWrite(g.nameErr)
	}
	return g.counters.countWrite(errorOf(g.client.transport.Write(ctx, method, key, request)))
}

func (g *Group[V]) writeChunks(
	ctx context.Context, method string, items []string, request func([]string) proto.Message,
) error {
	for chunk := range transport.Chunks(items) {
		if err := g.write(ctx, method, "", request(chunk)); err != nil {
			return err
		}
	}
	return nil
}
