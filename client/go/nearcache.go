// The near caches of a client's groups.

package groupcache

import (
	"sync"

	"groupcache.example/client/go/internal/near"
)

// WithNearCache returns a new handle that keeps up to maxBytes of frequently read values in this process, where a hit
// needs no network. The group must have `nearCache: Leased`; otherwise nothing is kept.
//
// Invalidation stays strongly consistent: a Remove or Set, from any process, succeeds only once this client has dropped
// the old value or its lease has expired. So call [Client.Close] before the process exits.
//
// A client has one near cache for each group name, with the size that was passed last. With 0 or less, the handle does
// not use it.
func (g *Group[V]) WithNearCache(maxBytes int64) *Group[V] {
	handle := &Group[V]{groupConfig: g.groupConfig}
	handle.near = nil
	if maxBytes > 0 {
		handle.near = g.client.nearCaches.open(g.name, uint64(maxBytes))
	}
	return handle
}

// NearCacheStats describes the near cache of g. [Group.Stats] counts its hits.
func (g *Group[V]) NearCacheStats() NearCacheStats {
	if g.near == nil {
		return NearCacheStats{}
	}
	return NearCacheStats{Bytes: int64(g.near.Bytes()), Entries: int64(g.near.Len()), Evictions: g.near.Evictions()}
}

type nearCaches struct {
	mu      sync.Mutex
	byGroup map[string]*near.Cache
}

func (n *nearCaches) open(group string, maxBytes uint64) *near.Cache {
	n.mu.Lock()
	defer n.mu.Unlock()
	if cache := n.byGroup[group]; cache != nil {
		cache.Resize(maxBytes)
		return cache
	}
	cache := near.NewCache(maxBytes)
	n.byGroup[group] = cache
	return cache
}
