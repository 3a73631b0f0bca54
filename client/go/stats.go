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
	Retries     uint64 // Calls that were attempted a second time.

	_ struct{} // Fields may be added.
}

// GroupStats counts the calls of one [Group] value since it was created.
type GroupStats struct {
	Gets      uint64 // Keys that were read. Each also counts in one of the next five fields.
	Hits      uint64 // The value was cached.
	Loads     uint64 // The node waited for the loader. Concurrent Gets of a key all count, but share one load.
	Forwarded uint64 // The node got the value from another node.
	NotFound  uint64 // The key does not exist.
	GetErrors uint64 // The read failed.

	Writes      uint64 // Sets, removals and atomic operations.
	WriteErrors uint64 // Those of them that failed.

	_ struct{} // Fields may be added.
}

type counters struct {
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
		NotFound:    c.notFound.Load(),
		GetErrors:   c.getErrors.Load(),
		WriteErrors: c.writeErrors.Load(),
		Writes:      c.writes.Load(),
	}
	stats.Gets = stats.Hits + stats.Loads + stats.Forwarded + stats.NotFound + stats.GetErrors
	return stats
}
