// Package near keeps the copies that nodes lend to a client. C1 to C13 are the rules in lending.proto.
//
// A [Cache] holds the copies of one group, from all nodes. A [Lease] is from one node, and decides which of that
// node's copies are valid. No invalidation scans a cache: each hit checks its own copy, and invalid ones are removed when
// the cache is full.
package near

import (
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/maypok86/otter/v2"

	"groupcache.example/client/go/internal/wire"
)

const (
	// A Copy, and its share of otter's structures.
	entryOverheadBytes = 304
	// A string header, and the rounding of its allocation.
	stringOverheadBytes = 32

	// Updating the eviction policy doubles the cost of a hit, and its counters saturate at 15. So it sees the first hits
	// of a copy, and then a sample.
	unsampledHits = 15
	hitsPerSample = 8
	// Until the first eviction, the policy has nothing to decide.
	hitsPerEarlySample = 64
	// Most misses of a full cache are for cold keys, whose loans would cost CPU time on both sides and be evicted unread.
	missesPerLoan = 8

	// A full cache looks for invalid copies after evicting 1/64 of its entries, and with a pause that keeps those scans at
	// about 1% of a core.
	entriesPerEviction = 64
	sweepPausePerEntry = 10 * time.Microsecond
	// In a small cache, starting a scan costs more than its entries.
	minSweepPause = 100 * time.Millisecond
	// A lease that has been expired for this long is not in use.
	suspendedGrace = time.Second
)

// Copy is a value or a "not found" that a node has lent.
type Copy struct {
	// Result is the answer as it arrived. It must not be modified.
	Result wire.Result

	hits    atomic.Uint32
	stored  time.Duration
	expires Instant
	tags    []string
	// The sequence of the loan, and that of the last purge which is known not to cover it.
	sequence uint64
	checked  atomic.Uint64
	lease    *validity
	purges   *tombstones
	// Where its hits are counted, and from when a report may name its key.
	unreported *groupHits
	sampleDue  atomic.Int64
}

// Aged returns the result with the age and TTL that it has now.
func (c *Copy) Aged(now Instant) wire.Result {
	elapsed := uint64(max(now.monotonic-c.stored, 0).Milliseconds())
	result := c.Result
	result.AgeMillis += elapsed
	result.TTLMillis -= min(elapsed, result.TTLMillis)
	return result
}

func (c *Copy) isValid(key string, now Instant) bool {
	return c.lease.isValid(now) && c.isCurrent(key, now)
}

// isCurrent reports whether the copy has neither expired nor been invalidated.
func (c *Copy) isCurrent(key string, now Instant) bool {
	if !now.before(c.expires) || c.sequence < c.lease.recalledBelow.Load() {
		return false
	}
	checked := c.checked.Load()
	latest := c.purges.latest.Load()
	if checked >= latest {
		return true
	}
	if c.purges.cover(key, c.tags, checked) {
		return false
	}
	c.checked.Store(latest)
	return true
}

// sampleHit reports whether the eviction policy should learn of a hit.
func (c *Copy) sampleHit(hasEvicted bool) bool {
	if c.hits.Load() < unsampledHits {
		c.hits.Add(1)
		return true
	}
	if !hasEvicted {
		return rand.Uint32()%hitsPerEarlySample == 0
	}
	return rand.Uint32()%hitsPerSample == 0
}

func weigh(key string, c *Copy) uint32 {
	size := entryOverheadBytes + len(key) + cap(c.Result.Value) + len(c.Result.ContentType)
	for _, tag := range c.tags {
		size += stringOverheadBytes + len(tag)
	}
	return uint32(size)
}

// Cache is safe for concurrent use.
type Cache struct {
	copies    *otter.Cache[string, *Copy]
	evictions atomic.Uint64
	// It increases after each invalidation of keys has deleted their copies.
	deletions atomic.Uint64
	// Whether the last copy that was stored has caused an eviction.
	full atomic.Bool

	// Held during a sweep. It guards the time and the number of evictions at the last one.
	sweeping       sync.Mutex
	sweptAt        time.Duration
	sweptEvictions uint64
}

// NewCache returns a cache with a limit above 0.
func NewCache(maxBytes uint64) *Cache {
	c := new(Cache)
	c.copies = otter.Must(&otter.Options[string, *Copy]{
		MaximumWeight: maxBytes,
		Weigher:       weigh,
		// Evicting in the caller keeps large values from piling up, and costs less than starting a goroutine.
		Executor: func(maintain func()) { maintain() },
		OnAtomicDeletion: func(event otter.DeletionEvent[string, *Copy]) {
			if event.WasEvicted() {
				c.evictions.Add(1)
				c.full.Store(true)
			}
		},
	})
	return c
}

// Get returns a valid copy, or nil. The clock must have been read during the application's call (C1). c may be nil.
func (c *Cache) Get(key string, now Instant) *Copy {
	return c.get(key, func() Instant { return now })
}

// GetNow is like Get, but reads the clock itself, and only if the key has a copy.
func (c *Cache) GetNow(key string) *Copy {
	return c.get(key, Now)
}

func (c *Cache) get(key string, readClock func() Instant) *Copy {
	if c == nil {
		return nil
	}
	deletions := c.deletions.Load()
	entry, ok := c.copies.GetEntryQuietly(key)
	if !ok {
		return nil
	}
	now := readClock()
	if !entry.Value.isValid(key, now) || c.wasDeleted(key, entry.Value, deletions) {
		return nil
	}
	entry.Value.lease.markUsed()
	entry.Value.countHit(key, now)
	if entry.Value.sampleHit(c.Evictions() > 0) {
		c.copies.GetIfPresent(key)
	}
	return entry.Value
}

// wasDeleted reports whether a copy has left the cache since that count of deletions. A Remove does not wait for an
// expired lease, so its invalidation and a renewal may both arrive between finding a copy and checking its lease.
func (c *Cache) wasDeleted(key string, found *Copy, deletions uint64) bool {
	if c.deletions.Load() == deletions {
		return false
	}
	entry, ok := c.copies.GetEntryQuietly(key)
	return !ok || entry.Value != found
}

// Wants reports whether a miss should ask for a loan. A full cache replaces its invalid copies, and samples other keys.
func (c *Cache) Wants(key string) bool {
	if !c.full.Load() || rand.Uint32()%missesPerLoan == 0 {
		return true
	}
	_, present := c.copies.GetEntryQuietly(key)
	return present
}

func (c *Cache) set(key string, stored *Copy, now Instant) {
	c.full.Store(false)
	// The key may be part of a much larger string.
	c.copies.Set(strings.Clone(key), stored)
	if c.full.Load() {
		c.sweepIfDue(now)
	}
}

func (c *Cache) sweepIfDue(now Instant) {
	if !c.sweeping.TryLock() {
		return
	}
	entries := c.Len()
	evictions := c.Evictions()
	hasPaused := now.monotonic-c.sweptAt >= max(time.Duration(entries)*sweepPausePerEntry, minSweepPause)
	if !hasPaused || evictions-c.sweptEvictions < uint64(entries/entriesPerEviction) {
		c.sweeping.Unlock()
		return
	}
	c.sweptAt = now.monotonic
	c.sweptEvictions = evictions
	// Not in the caller, which also has to acknowledge invalidations.
	go func() {
		defer c.sweeping.Unlock()
		c.sweep(now)
	}()
}

// sweep removes the copies that cannot be served. The eviction policy would prefer them to new keys, for their past hits.
func (c *Cache) sweep(now Instant) {
	for key, stored := range c.copies.All() {
		if stored.lease.until.Load().monotonic < now.monotonic-suspendedGrace || !stored.isCurrent(key, now) {
			// This may drop a copy that has just replaced it, which only costs a miss.
			c.copies.Invalidate(key)
			c.full.Store(false)
		}
	}
}

// Resize changes the limit.
func (c *Cache) Resize(maxBytes uint64) { c.copies.SetMaximum(maxBytes) }

// Bytes returns the memory in use.
func (c *Cache) Bytes() uint64 { return c.copies.WeightedSize() }

// Len returns the number of copies, including invalid ones.
func (c *Cache) Len() int { return c.copies.EstimatedSize() }

// Evictions returns the number of copies that were dropped for lack of room.
func (c *Cache) Evictions() uint64 { return c.evictions.Load() }
