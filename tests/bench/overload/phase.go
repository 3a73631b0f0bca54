// The samples of a phase, and the figures that follow from them.

package main

import (
	"fmt"
	"slices"
	"time"
)

// sample is one second of a run.
type sample struct {
	flood            *tally
	quiet            *tally
	removes          *tally
	loads            int
	failedProbes     int
	serverMillicores []int
	driverMillicores int
}

func (s sample) String() string {
	return fmt.Sprintf("%v | p50 %v p99 %v | quiet %v | removes %v | loads %d | failed probes %d | cpu %v driver %d",
		s.flood.ended, percentile(s.flood.latencies, 50), percentile(s.flood.latencies, 99), s.quiet.ended,
		s.removes.ended, s.loads, s.failedProbes, s.serverMillicores, s.driverMillicores)
}

type phaseName string

const (
	warmUpPhase   phaseName = "warm-up"
	capacityPhase phaseName = "capacity"
	beforePhase   phaseName = "before"
	overloadPhase phaseName = "overload"
	afterPhase    phaseName = "after"
)

type phase []sample

// isSteady reports whether no Get has failed in the last three seconds.
func (p phase) isSteady() bool {
	last := p[max(0, len(p)-3):]
	return len(last) == 3 && last.failures() == 0 && last.goodput() > 0
}

// goodput is in successful Gets per second.
func (p phase) goodput() float64 {
	sum := 0
	for _, s := range p {
		sum += s.flood.ended[succeeded]
	}
	return float64(sum) / float64(len(p))
}

// secondsToRecover returns the time from which 99% of each second's calls succeed, or the length of the phase.
func (p phase) secondsToRecover() int {
	seconds := len(p)
	for seconds > 0 && p[seconds-1].flood.begun.percentSucceeded() >= 99 {
		seconds--
	}
	return seconds
}

// totals counts a call in the phase in which it began.
type totals struct {
	flood        counts
	quiet        counts
	removes      counts
	latencies    []time.Duration
	lags         []time.Duration
	loads        int
	failedProbes int
	// serverMillis is the CPU time of the busiest server of each second.
	serverMillis int
	driverMillis int
}

func (p phase) totals() totals {
	t := totals{flood: make(counts), quiet: make(counts), removes: make(counts)}
	for _, s := range p {
		t.flood.add(s.flood.begun)
		t.quiet.add(s.quiet.begun)
		t.removes.add(s.removes.begun)
		t.latencies = append(t.latencies, s.flood.latencies...)
		t.lags = append(t.lags, s.flood.lags...)
		t.loads += s.loads
		t.failedProbes += s.failedProbes
		t.serverMillis += slices.Max(s.serverMillicores)
		t.driverMillis += s.driverMillicores
	}
	return t
}

// failures counts the failed Gets that ended in the phase, so that those which the next phase delays are not included.
func (p phase) failures() int {
	failures := 0
	for _, s := range p {
		failures += s.flood.ended.total() - s.flood.ended[succeeded]
	}
	return failures
}
