// Groups and their getters.

package mailgun

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/internal/library"
	"groupcache.example/client/go/internal/transport"
)

// Context is the name that older programs use.
type Context = context.Context

// Getter loads the value of a key into dest. It returns an [ErrNotFound] if the key does not exist.
type Getter interface {
	Get(ctx context.Context, key string, dest Sink) error
}

// GetterFunc is a function as a [Getter].
type GetterFunc func(ctx context.Context, key string, dest Sink) error

// Get calls f.
func (f GetterFunc) Get(ctx context.Context, key string, dest Sink) error {
	return f(ctx, key, dest)
}

// Group is a group of the cluster with its getter. It is safe for concurrent use.
type Group struct {
	// Stats comes first, so that its counters are aligned on 32-bit platforms.
	Stats Stats

	name       string
	cacheBytes int64
	getter     Getter
	// The method load, which would otherwise be allocated for each Get.
	loadForClient groupcache.Getter[[]byte]
	remote        atomic.Pointer[groupcache.Group[[]byte]]
	// Used while remote is nil.
	solo *soloLoads
}

func newGroup(name string, cacheBytes int64, getter Getter) *Group {
	g := &Group{name: name, cacheBytes: cacheBytes, getter: getter, solo: &soloLoads{byKey: make(map[string]*soloLoad)}}
	g.loadForClient = g.load
	return g
}

func (g *Group) bind(client *groupcache.Client) {
	// The original also calls the getter if a key's owner is unreachable.
	g.remote.Store(groupcache.NewGroup(client, g.name, library.Codec{}).WithNearCache(g.cacheBytes).WithFallback())
}

// Name returns the name of the group.
func (g *Group) Name() string {
	return g.name
}

// Get stores the value of a key in dest. On a miss, one of the processes that wait for the key calls its getter. If that
// fails or exceeds the load timeout, each of the others calls its own. Only ctx limits the time of a getter.
func (g *Group) Get(ctx context.Context, key string, dest Sink) error {
	g.Stats.Gets.Add(1)
	if dest == nil {
		return errNilSink
	}
	view, err := g.get(orBackground(ctx), key)
	if err != nil {
		return err
	}
	return dest.setView(view)
}

func (g *Group) get(ctx context.Context, key string) (ByteView, error) {
	remote := g.remote.Load()
	if remote == nil {
		g.Stats.Loads.Add(1)
		return g.solo.get(ctx, key, func() (ByteView, error) {
			g.Stats.LoadsDeduped.Add(1)
			return g.callGetter(ctx, key)
		})
	}
	entry, err := remote.GetOrLoadEntry(ctx, key, g.loadForClient)
	g.Stats.countGet(&entry, err)
	if err != nil {
		return ByteView{}, convertError(err)
	}
	return ByteView{data: entry.Value, expire: entry.Expires}, nil
}

// Set stores a value until expire, or for the group's TTL if that is zero. Once it succeeds, no process reads the old
// value. hotCache is ignored: reads fill the near cache. A value that is too large to be cached removes the key.
func (g *Group) Set(ctx context.Context, key string, value []byte, expire time.Time, hotCache bool) error {
	remote := g.remote.Load()
	ttl := g.ttlUntil(expire)
	if remote == nil || ttl < 0 {
		return g.Remove(ctx, key)
	}
	err := remote.Set(orBackground(ctx), key, value, groupcache.WithTTL(ttl))
	if errors.Is(err, groupcache.ErrInvalidArgument) {
		// The original accepts any size, so programs rely on the old value being gone. An invalid key fails again.
		return g.Remove(ctx, key)
	}
	return err
}

// Remove invalidates a key. Once it succeeds, no process reads the old value.
func (g *Group) Remove(ctx context.Context, key string) error {
	remote := g.remote.Load()
	if remote == nil {
		g.solo.remove(key)
		return nil
	}
	return remote.Remove(orBackground(ctx), key)
}

// CacheStats reports the near cache as the [HotCache]. The [MainCache] is on the nodes, so it is empty here.
func (g *Group) CacheStats(which CacheType) CacheStats {
	remote := g.remote.Load()
	if remote == nil || which != HotCache {
		return CacheStats{}
	}
	near := remote.NearCacheStats()
	return CacheStats{
		Bytes:     near.Bytes,
		Items:     near.Entries,
		Gets:      g.Stats.Gets.Get(),
		Hits:      g.Stats.CacheHits.Get(),
		Evictions: int64(near.Evictions),
	}
}

func (g *Group) load(ctx context.Context, key string) (groupcache.Loaded[[]byte], error) {
	if transport.IsDirect(ctx) {
		g.Stats.PeerErrors.Add(1)
	}
	view, err := g.callGetter(ctx.(*library.Context).ForProgram(), key)
	switch {
	case errors.Is(err, &ErrNotFound{}):
		return groupcache.Loaded[[]byte]{TTL: g.ttlUntil(time.Time{})}, errors.Join(groupcache.ErrNotFound, getterError{err})
	case err != nil:
		return groupcache.Loaded[[]byte]{}, getterError{err}
	}
	return groupcache.Loaded[[]byte]{Value: view.data, TTL: g.ttlUntil(view.expire)}, nil
}

func (g *Group) callGetter(ctx context.Context, key string) (ByteView, error) {
	var view ByteView
	if err := g.getter.Get(ctx, key, ByteViewSink(&view)); err != nil {
		g.Stats.LocalLoadErrs.Add(1)
		return ByteView{}, err
	}
	g.Stats.LocalLoads.Add(1)
	return view, nil
}

// ttlUntil returns 0 only for the zero time, and a negative TTL for a value that must not be cached.
func (g *Group) ttlUntil(expire time.Time) time.Duration {
	if g.cacheBytes <= 0 {
		return -1
	}
	if expire.IsZero() {
		return 0
	}
	return cmp.Or(time.Until(expire), -1)
}

// orBackground allows the nil context that older programs pass.
func orBackground(ctx context.Context) context.Context {
	if ctx == nil {
		return context.Background()
	}
	return ctx
}
