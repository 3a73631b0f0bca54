// The hits on the copies of one lease, until a heartbeat reports them to the node.

package near

import (
	"sync"
	"sync/atomic"
	"time"

	"groupcache.example/client/go/internal/cachepb"
)

const (
	// A report names a sample of the keys, so that the node does not evict the entries that are read most.
	maxSampledKeysPerGroup = 64
	maxSampledBytes        = 8 << 10
	// How long a copy stays out of the sample, which lets the others in.
	samplePause = 10 * time.Second
)

type groupHits struct {
	count atomic.Uint32
	// It spares hits the lock.
	isFull atomic.Bool

	mu   sync.Mutex
	keys [][]byte
}

func (c *Copy) countHit(key string, now Instant) {
	hits := c.unreported
	hits.count.Add(1)
	if int64(now.monotonic) < c.sampleDue.Load() || hits.isFull.Load() {
		return
	}
	c.sampleDue.Store(int64(now.monotonic + samplePause))
	hits.mu.Lock()
	defer hits.mu.Unlock()
	hits.keys = append(hits.keys, []byte(key))
	hits.isFull.Store(len(hits.keys) >= maxSampledKeysPerGroup)
}

func (h *groupHits) takeKeys() [][]byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	keys := h.keys
	h.keys = nil
	h.isFull.Store(false)
	return keys
}

// TakeHits returns the hits since the last call, also after a release.
func (l *Lease) TakeHits() []*cachepb.NearHits {
	l.mu.Lock()
	defer l.mu.Unlock()
	var reports []*cachepb.NearHits
	bytes := 0
	for group, hits := range l.hits {
		count := hits.count.Swap(0)
		if count == 0 {
			continue
		}
		report := &cachepb.NearHits{Group: group, Hits: count}
		for _, key := range hits.takeKeys() {
			if bytes+len(key) <= maxSampledBytes {
				bytes += len(key)
				report.Keys = append(report.Keys, key)
			}
		}
		reports = append(reports, report)
	}
	return reports
}

// hitsOf requires l.mu.
func (l *Lease) hitsOf(group string) *groupHits {
	if l.hits == nil {
		l.hits = make(map[string]*groupHits)
	}
	if l.hits[group] == nil {
		l.hits[group] = new(groupHits)
	}
	return l.hits[group]
}
