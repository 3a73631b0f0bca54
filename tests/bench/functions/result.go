// The figures of a row, and of the mix.

package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// A cost is CPU time in microseconds.
type cost struct {
	application float64
	servers     float64
}

func (c cost) times(factor float64) cost {
	return cost{application: c.application * factor, servers: c.servers * factor}
}

func (c cost) plus(other cost) cost {
	return cost{application: c.application + other.application, servers: c.servers + other.servers}
}

func (c cost) String() string {
	// Servers without calls can use a little less than when they were sampled as idle.
	return fmt.Sprintf("%.1f + %.1f", c.application, max(c.servers, 0))
}

type round struct {
	ours  cost
	redis cost
}

func (r round) ratio() float64 {
	return (r.ours.application + max(r.ours.servers, 0)) / (r.redis.application + r.redis.servers)
}

type result struct {
	title  string
	share  float64
	rounds []round
}

// String returns the cells of the round with the median ratio, and the range of all ratios.
func (r result) String() string {
	rounds := slices.SortedFunc(slices.Values(r.rounds), func(a, b round) int { return cmp.Compare(a.ratio(), b.ratio()) })
	median := rounds[len(rounds)/2]
	return fmt.Sprintf("%s | %s | %s | **%.2f** | %.2f-%.2f", r.title, median.ours, median.redis, median.ratio(),
		rounds[0].ratio(), rounds[len(rounds)-1].ratio())
}

// appendMix calculates the mix, unless one of its rows is missing.
func appendMix(results []result) []result {
	mix := result{title: "The mix", rounds: make([]round, len(results[0].rounds))}
	for _, r := range results {
		mix.share += r.share
		for i, own := range r.rounds {
			mix.rounds[i].ours = mix.rounds[i].ours.plus(own.ours.times(r.share))
			mix.rounds[i].redis = mix.rounds[i].redis.plus(own.redis.times(r.share))
		}
	}
	if math.Round(100*mix.share) < 100 {
		return results
	}
	return append(results, mix)
}
