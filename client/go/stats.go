// Statistics of clients and groups.

package groupcache

import (
	"sync/atomic"

	"groupcache.example/client/go/internal/cachepb"
)

// ClientStats describes the traffic of a [Client] since it was created.
type ClientStats struct {
	Connections int    // Connections in use now: one for each reachable address.
	Batches     uint64 // Messages that carried batched reads.
	Retries     uint64 // Attempts of calls after their first.

	PendingRemovals int    // Keys, tags, prefixes and flushes that wait now for a repeat of their failed removal.
	LostRemovals    uint64 // Those that were given up, because the list was full, a node refused them or the client closed.

	_ struct{} // Fields may be added.
}

// GroupStats counts the calls of one [Group] value since it was created.
type GroupStats struct {
	Gets      uint64 // Keys that were read. Each also counts in one of the next five fields.
	Hits      uint64 // The value was cached, in this process or on the node.
	Loads     uint64 // The node waited for the loader. Concurrent Gets of a key all count, but share one load.
	Forwarded uint64 // The node got the value from another node.
	NotFound  uint64 // The key does not exist.
	GetErrors uint64 // The read failed.

	NearHits    uint64 // Hits in the near cache.
	GetterCalls uint64 // Calls of a getter in this process.
	Fallbacks   uint64 // Keys read from a getter directly, because no node could serve them or the codec failed.
	LossyValues uint64 // Values of getters and writes that [JSON] did not preserve.

	Writes      uint64 // Sets, removals and atomic operations.
	WriteErrors uint64 // Those of them that failed.

	_ struct{} // Fields may be added.
}

// NearCacheStats describes a near cache. Copies that are no longer valid count until they are replaced or evicted.
type NearCacheStats struct {
	Bytes     int64 // The memory of keys, values, tags and bookkeeping.
	Entries   int64
	Evictions uint64

	_ struct{} // Fields may be added.
}

type counters struct {
	nearHits    atomic.Uint64
	getterCalls atomic.Uint64
	fallbacks   atomic.Uint64
	lossyValues atomic.Uint64
	hits        atomic.Uint64
	loads       atomic.Uint64
	forwarded   atomic.Uint64
	notFound    atomic.Uint64
	getErrors   atomic.Uint64
	writes      atomic.Uint64
	writeErrors atomic.Uint64
}

func (c *counters) countRead(source cachepb.Source, err error) {
	switch {
	case err == ErrNotFound:
		c.notFound.Add(1)
	case err != nil:
		c.getErrors.Add(1)
	case source == cachepb.Source_SOURCE_LOADER:
		c.loads.Add(1)
	case source == cachepb.Source_SOURCE_PEER:
		c.forwarded.Add(1)
	default:
		c.hits.Add(1)
	}
}

func (c *counters) countNearRead(err error) {
	if err == nil {
		c.nearHits.Add(1)
	} else {
		c.countRead(cachepb.Source_SOURCE_UNSPECIFIED, err)
	}
}

// countWrite returns its argument.
func (c *counters) countWrite(err error) error {
	c.writes.Add(1)
	if err != nil {
		c.writeErrors.Add(1)
	}
	return err
}

func (c *counters) snapshot() GroupStats {
	stats := GroupStats{
		Hits:        c.hits.Load(),
		Loads:       c.loads.Load(),
		Forwarded:   c.forwarded.Load(),
		LossyValues: c.lossyValues.Load(),
		NotFound:    c.notFound.Load(),
		GetErrors:   c.getErrors.Load(),
		NearHits:    c.nearHits.Load(),
		GetterCalls: c.getterCalls.Load(),
		Fallbacks:   c.fallbacks.Load(),
		WriteErrors: c.writeErrors.Load(),
		Writes:      c.writes.Load(),
	}
	stats.Hits += stats.NearHits
	stats.Gets = stats.Hits + stats.Loads + stats.Forwarded + stats.NotFound + stats.GetErrors
	return stats
}
