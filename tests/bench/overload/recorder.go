// Counts the outcomes of a workload, second by second.

package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

type counts map[outcome]int

func (c counts) add(other counts) {
	for name, count := range other {
		c[name] += count
	}
}

func (c counts) total() int {
	total := 0
	for _, count := range c {
		total += count
	}
	return total
}

func (c counts) percentSucceeded() float64 {
	return 100 * float64(c[succeeded]) / float64(max(1, c.total()))
}

func (c counts) String() string {
	parts := []string{fmt.Sprint(succeeded, " ", c[succeeded])}
	for _, name := range slices.Sorted(maps.Keys(c)) {
		if name != succeeded {
			parts = append(parts, fmt.Sprint(name, " ", c[name]))
		}
	}
	return strings.Join(parts, ", ")
}

// tally is one second of a workload.
type tally struct {
	// begun has the calls that began in this second. Read it only when all of them have ended.
	begun counts
	// ended has the calls that ended in this second, and latencies has the successful ones among them.
	ended     counts
	latencies []time.Duration
	// lags says how late this process began each call.
	lags []time.Duration
}

type recorder struct {
	mutex   sync.Mutex
	current *tally
}

func newRecorder() *recorder {
	r := new(recorder)
	r.take()
	return r
}

func (r *recorder) begin(lag time.Duration) *tally {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.current.lags = append(r.current.lags, lag)
	return r.current
}

func (r *recorder) end(began *tally, got outcome, latency time.Duration) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	began.begun[got]++
	r.current.ended[got]++
	if got == succeeded {
		r.current.latencies = append(r.current.latencies, latency)
	}
}

// take returns the current tally, and starts the next.
func (r *recorder) take() *tally {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	taken := r.current
	r.current = &tally{begun: make(counts), ended: make(counts)}
	return taken
}

// percentile sorts the durations.
func percentile(durations []time.Duration, percent int) time.Duration {
	if len(durations) == 0 {
		return 0
	}
	slices.Sort(durations)
	return durations[len(durations)*percent/100].Round(time.Millisecond)
}
