// Adaptive throttling: fails reads in the client while their node refuses them, because refusing a hit costs a node
// nearly as much as serving it.

package transport

import (
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	throttleInterval = 100 * time.Millisecond
	// Throttling ends this long after the last refusal, however few reads have been sent since.
	throttleExpiry = time.Second

	// The client sends this much more than the node accepts.
	throttleOvershoot = 1.1
	// Counted as accepted in each interval, so that a single refusal changes little.
	assumedAccepts = 4
	// The limits of one interval's change. The overshoot alone would take seconds to restore the rate.
	maxDecrease = 0.5
	maxIncrease = 1.5
	minShare    = 0.02
)

// readThrottle belongs to one connection. It has an entry for each group with a recent refusal.
type readThrottle struct {
	active atomic.Bool

	mu     sync.Mutex
	groups map[string]*throttledGroup
}

type throttledGroup struct {
	// The share of reads that are sent.
	share       float64
	lastRefusal time.Time
	// The current interval.
	since    time.Time
	accepted float64
	refused  float64
}

func (t *readThrottle) allows(group string) bool {
	if !t.active.Load() {
		return true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(t.groups, func(_ string, g *throttledGroup) bool { return now.Sub(g.lastRefusal) >= throttleExpiry })
	t.active.Store(len(t.groups) > 0)
	g := t.groups[group]
	return g == nil || rand.Float64() < g.share
}

func (t *readThrottle) recordAccepted(group string) {
	if !t.active.Load() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[group]; g != nil {
		g.accepted++
		g.adapt(time.Now())
	}
}

func (t *readThrottle) recordRefused(group string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if t.groups == nil {
		t.groups = make(map[string]*throttledGroup)
	}
	g := t.groups[group]
	if g == nil {
		g = &throttledGroup{share: 1, since: now}
		t.groups[group] = g
		t.active.Store(true)
	}
	g.refused++
	g.lastRefusal = now
	g.adapt(now)
}

// adapt runs only on answers, so the share does not grow while a node waits for its CPU quota.
func (g *throttledGroup) adapt(now time.Time) {
	if now.Sub(g.since) < throttleInterval {
		return
	}
	factor := maxIncrease
	if g.refused > 0 {
		factor = max((throttleOvershoot*g.accepted+assumedAccepts)/(g.accepted+g.refused+assumedAccepts), maxDecrease)
	}
	g.share = min(max(g.share*factor, minShare), 1)
	g.since = now
	g.accepted = 0
	g.refused = 0
}
