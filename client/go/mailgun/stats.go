// Statistics, under the names of the original.

package mailgun

import (
	"errors"
	"strconv"
	"sync/atomic"

	groupcache "groupcache.example/client/go"
)

// Stats counts the Gets of a group in this process.
type Stats struct {
	Gets          AtomicInt
	CacheHits     AtomicInt // Hits in the near cache.
	Loads         AtomicInt // All other Gets.
	LoadsDeduped  AtomicInt // The same as Loads: the nodes coalesce them.
	PeerLoads     AtomicInt // Loads that got a value from a node.
	PeerErrors    AtomicInt // Loads that failed, other than in a getter, and calls of the getter for lack of a node.
	LocalLoads    AtomicInt // Calls of the getter that succeeded.
	LocalLoadErrs AtomicInt // Calls of the getter that failed.

	GetFromPeersLatencyLower AtomicInt // Not measured: see the metrics of the nodes.
	ServerRequests           AtomicInt // Always 0: this process serves no peers.
}

func (s *Stats) countGet(entry *groupcache.Entry[[]byte], err error) {
	if entry.Near {
		s.CacheHits.Add(1)
		return
	}
	s.Loads.Add(1)
	s.LoadsDeduped.Add(1)
	if entry.Fallback {
		return
	}
	if err == nil {
		s.PeerLoads.Add(1)
	} else if !errors.Is(err, groupcache.ErrNotFound) && !errors.Is(err, groupcache.ErrLoader) {
		s.PeerErrors.Add(1)
	}
}

// AtomicInt is a counter that is safe for concurrent use.
type AtomicInt int64

// Add adds n.
func (i *AtomicInt) Add(n int64) { atomic.AddInt64((*int64)(i), n) }

// Store sets the counter.
func (i *AtomicInt) Store(n int64) { atomic.StoreInt64((*int64)(i), n) }

// Get returns the count.
func (i *AtomicInt) Get() int64 { return atomic.LoadInt64((*int64)(i)) }

func (i *AtomicInt) String() string { return strconv.FormatInt(i.Get(), 10) }

// CacheType selects a cache for [Group.CacheStats].
type CacheType int

// The caches of the original.
const (
	MainCache CacheType = iota + 1
	HotCache
)

// CacheStats describes a cache in this process.
type CacheStats struct {
	Bytes     int64
	Items     int64
	Gets      int64
	Hits      int64
	Evictions int64
}
