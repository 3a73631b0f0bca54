// Command traffic is the application of the Kubernetes scenario go_application, which builds it as a module of its own.
//
// Two clients read the group "rows" with getters and near caches, while a third changes and invalidates the rows. It
// prints its totals as a line of JSON every second, until it is killed.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	groupcache "groupcache.example/client/go"
)

const (
	rowCount         = 200
	readersPerClient = 4
	readPause        = 5 * time.Millisecond
	writePause       = 50 * time.Millisecond
)

type row struct {
	key     string
	version atomic.Int64
	// The version at the last successful invalidation. No later read may return less.
	invalidated atomic.Int64
}

func (r *row) load(context.Context, string) (groupcache.Loaded[int64], error) {
	return groupcache.Loaded[int64]{Value: r.version.Load(), Tags: []string{r.key}}, nil
}

func (r *row) read(group *groupcache.Group[int64]) error {
	oldest := r.invalidated.Load()
	version, err := group.GetOrLoad(context.Background(), r.key, r.load)
	if err == nil && version < oldest {
		return fmt.Errorf("stale read of %s: version %d after %d", r.key, version, oldest)
	}
	return err
}

func (r *row) write(group *groupcache.Group[int64]) error {
	ctx := context.Background()
	version := r.version.Add(1)
	var err error
	switch rand.N(3) {
	case 0:
		err = group.Remove(ctx, r.key)
	case 1:
		err = group.RemoveTags(ctx, r.key)
	default:
		err = group.Set(ctx, r.key, version, groupcache.WithTags(r.key))
	}
	if err != nil {
		return fmt.Errorf("invalidating %s: %w", r.key, err)
	}
	r.invalidated.Store(version)
	return nil
}

type totals struct {
	Reads        uint64 `json:"reads"`
	NearHits     uint64 `json:"near_hits"`
	Loads        uint64 `json:"loads"`
	Writes       uint64 `json:"writes"`
	Failures     uint64 `json:"failures"`
	FirstFailure string `json:"first_failure"`
}

type workload struct {
	rows   [rowCount]row
	groups []*groupcache.Group[int64]

	mu           sync.Mutex
	failures     uint64
	firstFailure string
}

func (w *workload) connect(address string) *groupcache.Group[int64] {
	client, err := groupcache.New(groupcache.Config{Address: address})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := client.Ready(ctx); err != nil {
		log.Fatal(err)
	}
	group := groupcache.NewGroup(client, "rows", groupcache.JSON[int64]()).WithNearCache(1 << 20)
	w.groups = append(w.groups, group)
	return group
}

func (w *workload) repeat(group *groupcache.Group[int64], pause time.Duration, step func(*row, *groupcache.Group[int64]) error) {
	for range time.Tick(pause) {
		if err := step(&w.rows[rand.N(rowCount)], group); err != nil {
			w.recordFailure(err)
		}
	}
}

func (w *workload) recordFailure(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.failures == 0 {
		w.firstFailure = time.Now().Format(time.TimeOnly) + " " + err.Error()
	}
	w.failures++
}

func (w *workload) totals() totals {
	w.mu.Lock()
	defer w.mu.Unlock()
	sum := totals{Failures: w.failures, FirstFailure: w.firstFailure}
	for _, group := range w.groups {
		stats := group.Stats()
		sum.Reads += stats.Gets
		sum.NearHits += stats.NearHits
		sum.Loads += stats.GetterCalls
		sum.Writes += stats.Writes
	}
	return sum
}

func main() {
	address := flag.String("cache", "", "the address of the cache")
	flag.Parse()
	w := new(workload)
	for i := range w.rows {
		w.rows[i].key = strconv.Itoa(i)
	}
	for range 2 {
		group := w.connect(*address)
		for range readersPerClient {
			go w.repeat(group, readPause, (*row).read)
		}
	}
	go w.repeat(w.connect(*address), writePause, (*row).write)
	for range time.Tick(time.Second) {
		if err := json.NewEncoder(os.Stdout).Encode(w.totals()); err != nil {
			log.Fatal(err)
		}
	}
}
