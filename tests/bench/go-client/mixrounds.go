// Rounds of reads and writes, and what they cost the servers.

package main

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"groupcache.dev/benchmarks/launch"
)

const (
	// They keep the servers busy, so that batching helps as it would near capacity.
	callersPerServer = 32
	sequentialWrites = 100
	idleSampleTime   = 3 * time.Second
)

// A mix has the shares of the writes. The rest are reads.
type mix struct {
	removes float64
	sets    float64
}

func (m mix) String() string {
	var shares []string
	if m.removes > 0 {
		shares = append(shares, fmt.Sprintf("%.0f%% Removes", 100*m.removes))
	}
	if m.sets > 0 {
		shares = append(shares, fmt.Sprintf("%.0f%% Sets", 100*m.sets))
	}
	return cmp.Or(strings.Join(shares, ", "), "Only reads")
}

type operation struct {
	call    func(store, string) error
	key     string
	isWrite bool
}

func (m mix) sample(skew float64, count int) []operation {
	var operations []operation
	for _, key := range sampleKeys(skew, count) {
		switch draw := rand.Float64(); {
		case draw < m.removes:
			operations = append(operations, operation{call: store.remove, key: key, isWrite: true})
		case draw < m.removes+m.sets:
			operations = append(operations, operation{call: store.set, key: key, isWrite: true})
		default:
			operations = append(operations, operation{call: store.get, key: key})
		}
	}
	return operations
}

// onlyWrites leaves out the reads, unless there are no writes.
func (m mix) onlyWrites() mix {
	writes := cmp.Or(m.removes+m.sets, 1)
	return mix{removes: m.removes / writes, sets: m.sets / writes}
}

func perform(s store, operations []operation, callers int) {
	var taken atomic.Int64
	var running sync.WaitGroup
	for range callers {
		running.Go(func() {
			for i := taken.Add(1) - 1; i < int64(len(operations)); i = taken.Add(1) - 1 {
				check(operations[i].call(s, operations[i].key))
			}
		})
	}
	running.Wait()
}

type mixCost struct {
	// Per operation.
	micros float64
	// Per write.
	peerCalls float64
}

// A mixMeter measures one cluster.
type mixMeter struct {
	servers launch.Servers
	// Empty for Redis.
	admin []string
	// It caches each key at its owner.
	filler              store
	idleMicrosPerSecond float64
}

func newMixMeter(s launch.Servers, admin []string, filler store) mixMeter {
	// The first Remove in a new cluster waits for the leases that earlier processes might have granted.
	perform(filler, mix{removes: 1}.sample(0, 10*len(s)), callers)
	start := time.Now()
	before := micros(must(s.CPUTime()))
	time.Sleep(idleSampleTime)
	idle := (micros(must(s.CPUTime())) - before) / time.Since(start).Seconds()
	return mixMeter{servers: s, admin: admin, filler: filler, idleMicrosPerSecond: idle}
}

func (m mixMeter) fill() {
	var reads []operation
	for _, key := range keys {
		reads = append(reads, operation{call: store.get, key: key})
	}
	perform(m.filler, reads, callers)
}

func (m mixMeter) medianRound(s store, w mixWorkload, rounds, operations int) mixCost {
	var costs []mixCost
	for range 1 + rounds {
		m.fill()
		sample := mixes[w.mix].sample(skews[w.keys], operations)
		costs = append(costs, m.round(s, sample, callersPerServer*len(m.servers)))
	}
	// The first round opens connections.
	costs = costs[1:]
	slices.SortFunc(costs, func(a, b mixCost) int { return cmp.Compare(a.micros, b.micros) })
	return costs[rounds/2]
}

func (m mixMeter) round(s store, operations []operation, callers int) mixCost {
	callsBefore := peerCallsOfWrites(m.admin)
	start := time.Now()
	before := micros(must(m.servers.CPUTime()))
	perform(s, operations, callers)
	used := micros(must(m.servers.CPUTime())) - before - m.idleMicrosPerSecond*time.Since(start).Seconds()
	cost := mixCost{micros: used / float64(len(operations))}
	writes := 0
	for _, o := range operations {
		if o.isWrite {
			writes++
		}
	}
	if writes > 0 {
		cost.peerCalls = (peerCallsOfWrites(m.admin) - callsBefore) / float64(writes)
	}
	return cost
}
