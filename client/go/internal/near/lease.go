// A lease from one node, and the effect of its invalidations.

package near

import (
	"math"
	"sync"
	"sync/atomic"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/wire"
)

// validity is the part of a lease that each hit checks. An expiry only suspends the copies (C9).
type validity struct {
	until         atomic.Pointer[Instant]
	recalledBelow atomic.Uint64
	// Whether a Get has found one of its copies since the last heartbeat.
	used atomic.Bool
}

func (v *validity) isValid(now Instant) bool {
	return v != nil && now.before(*v.until.Load())
}

func (v *validity) markUsed() {
	// Writing each time would make the cores contend for the cache line.
	if !v.used.Load() {
		v.used.Store(true)
	}
}

func (v *validity) expire() {
	if v != nil {
		v.until.Store(&past)
	}
}

// borrowed is what a lease knows about one group.
type borrowed struct {
	// nil until a copy is stored.
	cache *Cache
	// Invalidations by tag, by prefix and of the whole group, which hits check.
	purges *tombstones
	// Invalidations of keys. They delete their copies, so only answers that they have overtaken check these (C5).
	removals tombstones
}

// Lease is safe for concurrent use. The zero value has not been granted yet.
type Lease struct {
	mu sync.Mutex
	// nil until the first renewal.
	validity      *validity
	groups        map[string]*borrowed
	hits          map[string]*groupHits
	recalledBelow uint64
	// The sequence of the last invalidation.
	handled  uint64
	released bool
}

// Renew applies the answer to a heartbeat that was sent at an instant (C2).
func (l *Lease) Renew(sent Instant, millis uint32, now Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.released || millis == 0 {
		return
	}
	until := sent.plusMillis(uint64(millis))
	if l.validity.isValid(now) && until.before(*l.validity.until.Load()) {
		return
	}
	if l.validity == nil {
		l.validity = new(validity)
	}
	l.validity.until.Store(&until)
}

// Suspend lets the lease expire now (C11).
func (l *Lease) Suspend() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.validity != nil {
		// One clock in the past ends it for every Get. The other tells a sweep that this was recent.
		l.validity.until.Store(&Instant{monotonic: l.validity.until.Load().monotonic, wall: past.wall})
	}
}

// TakeUsed reports whether a Get has found a copy since the last call.
func (l *Lease) TakeUsed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.validity != nil && l.validity.used.Swap(false)
}

// Store keeps the answer to a call that was sent at an instant, if its loan still holds (C5).
func (l *Lease) Store(cache *Cache, group, key string, result *wire.Result, loan *wire.Loan, sent, now Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.validity == nil || l.released || loan.Sequence < l.recalledBelow {
		return
	}
	b := l.group(group)
	if b.removals.cover(key, nil, loan.Sequence) {
		return
	}
	c := &Copy{
		Result:     *result,
		stored:     now.monotonic,
		expires:    never,
		tags:       loan.Tags,
		sequence:   loan.Sequence,
		lease:      l.validity,
		purges:     b.purges,
		unreported: l.hitsOf(group),
	}
	c.checked.Store(loan.Sequence)
	if loan.TTLMillis > 0 {
		c.expires = sent.plusMillis(loan.TTLMillis)
	}
	b.cache = cache
	cache.set(key, c, now)
}

// Invalidate returns when no later Get can return a copy that the invalidation covers (C3).
func (l *Lease) Invalidate(invalidation *cachepb.Invalidation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recalledBelow = max(l.recalledBelow, invalidation.RecallBelow)
	if l.validity != nil {
		l.validity.recalledBelow.Store(l.recalledBelow)
	}
	// A resumed lease gets invalidations again. They must not lower the sequences of the tombstones.
	if l.released || invalidation.Group == "" || invalidation.Sequence < l.handled {
		return
	}
	l.handled = invalidation.Sequence
	b := l.group(invalidation.Group)
	if invalidation.WholeGroup {
		b.purges.coverAll(invalidation.Sequence)
		return
	}
	purged := append(namesOf(tagName, invalidation.Tags), namesOf(prefixName, invalidation.Prefixes)...)
	b.purges.add(invalidation.Sequence, purged)
	keys := namesOf(keyName, invalidation.Keys)
	b.removals.add(invalidation.Sequence, keys)
	if b.cache != nil {
		for _, key := range keys {
			b.cache.copies.Invalidate(key.text)
		}
		b.cache.deletions.Add(1)
	}
}

// Release ends the lease and its copies for good (C7).
func (l *Lease) Release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.released = true
	l.validity.expire()
	// The copies would keep their tombstones in memory until they are evicted.
	for _, b := range l.groups {
		b.purges.coverAll(math.MaxUint64)
	}
	l.groups = nil
}

// group requires l.mu.
func (l *Lease) group(name string) *borrowed {
	if b := l.groups[name]; b != nil {
		return b
	}
	if l.groups == nil {
		l.groups = make(map[string]*borrowed)
	}
	b := &borrowed{purges: new(tombstones)}
	l.groups[name] = b
	return b
}
