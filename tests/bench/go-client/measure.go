// The keys, and one round of Gets.

package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/pprof"
	"slices"
	"sync"
	"time"

	"groupcache.dev/benchmarks/launch"
)

const (
	callers    = 64
	keyCount   = 3000
	valueBytes = 100
)

var (
	keys  = makeKeys()
	value = bytes.Repeat([]byte{'v'}, valueBytes)
)

func makeKeys() []string {
	keys := make([]string, keyCount)
	for i := range keys {
		keys[i] = fmt.Sprintf("key:%04d", i)
	}
	return keys
}

// sampleKeys draws from a Zipf distribution. That of math/rand requires an exponent above 1.
func sampleKeys(skew float64, count int) []string {
	cumulative := make([]float64, keyCount)
	sum := 0.0
	for i := range cumulative {
		sum += math.Pow(float64(i+1), -skew)
		cumulative[i] = sum
	}
	order := make([]string, count)
	for i := range order {
		rank, _ := slices.BinarySearch(cumulative, rand.Float64()*sum)
		order[i] = keys[rank]
	}
	return order
}

// round has averages per Get.
type round struct {
	clientMicros float64
	serverMicros float64
	allocations  float64
	nearHits     float64
}

func (r round) total() float64 {
	return r.clientMicros + r.serverMicros
}

func micros(duration time.Duration) float64 {
	return duration.Seconds() * 1e6
}

func median(rounds []round) round {
	slices.SortFunc(rounds, func(a, b round) int { return cmp.Compare(a.total(), b.total()) })
	return rounds[len(rounds)/2]
}

func warmUp(c client, skew float64) {
	measure(c, slices.Concat(keys, sampleKeys(skew, 4*keyCount)))
}

func measure(c client, order []string) round {
	// No client pays for the garbage of the previous one.
	runtime.GC()
	before := totalsOf(c)
	var running sync.WaitGroup
	for part := range slices.Chunk(order, len(order)/callers) {
		running.Go(func() {
			pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("client", c.name)))
			for _, key := range part {
				if length, err := c.get(key); err != nil || length != valueBytes {
					log.Fatalf("%s: %s has %d bytes: %v", c.name, key, length, err)
				}
			}
		})
	}
	running.Wait()
	after := totalsOf(c)
	gets := float64(len(order))
	return round{
		clientMicros: (after.clientMicros - before.clientMicros) / gets,
		serverMicros: (after.serverMicros - before.serverMicros) / gets,
		allocations:  (after.allocations - before.allocations) / gets,
		nearHits:     (after.nearHits - before.nearHits) / gets,
	}
}

// totalsOf returns sums since the start, not averages.
func totalsOf(c client) round {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	totals := round{
		clientMicros: micros(must(launch.CPUTime(os.Getpid()))),
		serverMicros: micros(must(c.servers.CPUTime())),
		allocations:  float64(memory.Mallocs),
	}
	if c.nearHits != nil {
		totals.nearHits = float64(c.nearHits())
	}
	return totals
}
