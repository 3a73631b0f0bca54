// What a connection knows of the clocks of the nodes behind it, on which the attempts of writes expire.

package transport

import (
	"slices"
	"sync"
	"time"

	"groupcache.example/client/go/internal/cachepb"
)

const (
	// Clock rates may differ by 1/64.
	driftShare = 64
	// A connection leads to one process, unless a proxy balances its calls. Every write names all that are remembered.
	maxProcesses = 64
)

// nodeClocks has the last reading of each process's clock, oldest first.
type nodeClocks struct {
	mu       sync.Mutex
	readings []clockReading
}

type clockReading struct {
	process      uint64
	milliseconds uint64
	received     time.Time
}

// record ignores nil.
func (c *nodeClocks) record(reading *cachepb.NodeTime, now time.Time) {
	if reading == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readings = slices.DeleteFunc(c.readings, func(r clockReading) bool { return r.process == reading.Process })
	if len(c.readings) == maxProcesses {
		c.readings = slices.Delete(c.readings, 0, 1)
	}
	c.readings = append(c.readings, clockReading{reading.Process, reading.Milliseconds, now})
}

// reachedBy returns, for each process, a time that its clock has certainly reached when this client's shows at.
func (c *nodeClocks) reachedBy(at time.Time) []*cachepb.NodeTime {
	c.mu.Lock()
	defer c.mu.Unlock()
	times := make([]*cachepb.NodeTime, len(c.readings))
	for i, reading := range c.readings {
		elapsed := max(at.Sub(reading.received), 0)
		certain := elapsed - elapsed/driftShare
		times[i] = &cachepb.NodeTime{
			Process:      reading.process,
			Milliseconds: reading.milliseconds + uint64(certain.Milliseconds()),
		}
	}
	return times
}
