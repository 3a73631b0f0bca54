// The rounds of one language.

package main

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// No ID is used in two workloads.
var nextID int

func newIDs(count int) []int {
	ids := make([]int, count)
	for i := range ids {
		nextID++
		ids[i] = nextID
	}
	return ids
}

// compare returns a result for each row, and one for the mix if the plan has its rows.
func (p plan) compare(l language, c *cluster) []result {
	plain := startDriver(l, plainGroup, &c.nodes)
	defer plain.stop()
	near := startDriver(l, nearGroup, &c.nodes)
	defer near.stop()
	redis := startDriver(l, redisCache, &c.redis)
	defer redis.stop()

	idleSampleTime := time.Second
	if p.quick {
		l.warmUps = 0
		idleSampleTime /= 10
	}
	var pairs []pair
	for _, r := range p.rows {
		r.calls *= l.factor
		if p.quick {
			r.calls /= 10
		}
		ours := plain
		if r.operation == skewedHit {
			ours = near
		}
		pairs = append(pairs, pair{ours: newWorkload(r, ours), redis: newWorkload(r, redis)})
	}
	for range l.warmUps {
		for _, both := range pairs {
			both.round()
		}
	}
	c.settle(idleSampleTime)
	var results []result
	for _, both := range pairs {
		// It fills the caches of the CPU, and the near cache.
		both.round()
		r := result{title: both.ours.row.title, share: both.ours.row.share}
		for range p.rounds {
			r.rounds = append(r.rounds, both.round())
		}
		results = append(results, r)
	}
	return appendMix(results)
}

type pair struct {
	ours  workload
	redis workload
}

func (p pair) round() round {
	perCall := 1 / float64(p.ours.row.calls)
	return round{ours: p.ours.run().times(perCall), redis: p.redis.run().times(perCall)}
}

// A workload is a row with one cache.
type workload struct {
	row    row
	driver *driver
	// They are cached between rounds.
	ids []int
}

func newWorkload(r row, d *driver) workload {
	if r.operation == removal {
		r.keys = r.calls
	}
	w := workload{row: r, driver: d, ids: newIDs(r.keys)}
	call := "get"
	if r.operation == batchHit {
		call = "batch"
	}
	if r.operation != miss {
		d.run(call, r, w.ids, r.keys)
		d.run(call, r, w.ids, 0)
	}
	return w
}

// run returns the cost of a round's calls.
func (w workload) run() cost {
	calls := w.row.calls
	switch w.row.operation {
	case skewedHit:
		return w.driver.run("get", w.row, skewed(w.ids, calls), 0)
	case batchHit:
		return w.driver.run("batch", w.row, cycle(w.ids, calls*batchKeys), 0)
	case miss:
		return w.driver.run("get", w.row, newIDs(calls), calls)
	case removal:
		total := w.driver.run("remove", w.row, w.ids, 0)
		// This checks the removals, and caches the keys again.
		w.driver.run("get", w.row, w.ids, calls)
		return total
	default:
		return w.driver.run("get", w.row, cycle(w.ids, calls), 0)
	}
}

func cycle(ids []int, count int) []int {
	return slices.Repeat(ids, count/len(ids)+1)[:count]
}

// skewed approximates a Zipf distribution with the exponent 1.
func skewed(ids []int, count int) []int {
	sample := make([]int, count)
	for i := range sample {
		sample[i] = ids[int(math.Pow(float64(len(ids)), rand.Float64()))-1]
	}
	return sample
}
