// Runs getters without the cluster, one at a time for each key.

package transport

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/wire"
)

// DirectLoads serves getters whose results are interchangeable. The process does not learn of Removes, so nothing is
// cached, and no call joins a load that has started. Those that arrive meanwhile share the next one.
type DirectLoads struct {
	timeout time.Duration

	mu sync.Mutex
	// Each key that is being loaded, with the calls that wait for its next load.
	waiting map[string]directCalls
}

type directCalls map[*directCall]struct{}

type directCall struct {
	ctx      context.Context
	deadline time.Time
	getter   Getter
	// The keys without a result, and their loads once those have started.
	missing map[string]*directLoad
	results []KeyResult
	done    chan struct{}
}

// A directLoad is one call of a getter.
type directLoad struct {
	runner *directCall
	// By key. nil once the load has ended.
	calls map[string]directCalls
	// The number of results that calls wait for.
	wanted int
	cancel context.CancelFunc
}

type directKey struct{}

// IsDirect reports whether this is the context of a getter that runs without the cluster.
func IsDirect(ctx context.Context) bool {
	// The context of a nested getter inherits the value, but has another depth.
	return ctx.Value(directKey{}) == depthOf(ctx)
}

// NewDirectLoads returns an empty set of loads.
func (t *Transport) NewDirectLoads() *DirectLoads {
	return &DirectLoads{timeout: t.pool.config.ReadTimeout, waiting: make(map[string]directCalls)}
}

// Load returns what a node would have answered for one or more distinct keys, in no particular order.
func (d *DirectLoads) Load(ctx context.Context, getter Getter, keys []string) []KeyResult {
	deadline := deadlineOf(ctx, d.timeout)
	c := &directCall{
		ctx: ctx, deadline: deadline, getter: getter, missing: make(map[string]*directLoad), done: make(chan struct{}),
	}
	d.add(c, keys)
	select {
	case <-c.done:
	case <-ctx.Done():
		d.withdraw(c, interrupted(ctx.Err()))
	case <-time.After(time.Until(deadline)):
		d.withdraw(c, timedOut())
	}
	return c.results
}

func (d *DirectLoads) add(c *directCall, keys []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var idle []string
	for _, key := range keys {
		if d.waiting[key] == nil {
			d.waiting[key] = directCalls{}
			idle = append(idle, key)
		}
		d.waiting[key][c] = struct{}{}
		c.missing[key] = nil
	}
	if len(idle) > 0 {
		d.start(c, idle)
	}
}

// start runs a call's getter for all calls that wait for these keys. It requires d.mu.
func (d *DirectLoads) start(runner *directCall, keys []string) {
	ctx := context.WithValue(context.WithoutCancel(runner.ctx), directKey{}, depthOf(runner.ctx))
	ctx, cancel := context.WithDeadline(ctx, runner.deadline)
	load := &directLoad{runner: runner, calls: make(map[string]directCalls), cancel: cancel}
	for _, key := range keys {
		load.calls[key] = d.waiting[key]
		d.waiting[key] = directCalls{}
		for c := range load.calls[key] {
			c.missing[key] = load
			load.wanted++
		}
	}
	runner.getter.Start(ctx, keys, 0, func(results []*cachepb.GetterResult) { d.finish(load, keys, results) })
}

func (d *DirectLoads) finish(load *directLoad, keys []string, results []*cachepb.GetterResult) {
	load.cancel()
	d.mu.Lock()
	defer d.mu.Unlock()
	runnerHasLeft := HasEnded(load.runner.ctx) || !time.Now().Before(load.runner.deadline)
	for i, key := range keys {
		result := wire.FromGetter(results[i])
		result.Direct = true
		for c := range load.calls[key] {
			if result.Failure != nil && runnerHasLeft {
				// A closure may have used the runner's own context. Its end must not fail the other callers.
				c.missing[key] = nil
				d.waiting[key][c] = struct{}{}
			} else {
				c.deliver(KeyResult{Key: key, Result: result, Failure: FromMessage(result.Failure)})
			}
		}
	}
	d.startNext(load)
}

// startNext frees the keys of a load, and starts their next loads. It requires d.mu.
func (d *DirectLoads) startNext(ended *directLoad) {
	byRunner := make(map[*directCall][]string)
	for _, key := range slices.Sorted(maps.Keys(ended.calls)) {
		if runner := d.waiting[key].withMostTime(); runner != nil {
			byRunner[runner] = append(byRunner[runner], key)
		} else {
			delete(d.waiting, key)
		}
	}
	ended.calls = nil
	for runner, keys := range byRunner {
		d.start(runner, keys)
	}
}

// withdraw fails the remaining keys of a call, and cancels the loads that nobody else waits for.
func (d *DirectLoads) withdraw(c *directCall, failure *Failure) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key, load := range c.missing {
		c.deliver(KeyResult{Key: key, Failure: failure})
		if load == nil {
			delete(d.waiting[key], c)
			continue
		}
		delete(load.calls[key], c)
		load.wanted--
		if load.wanted == 0 {
			load.cancel()
			// A getter that ignores its context must not block its keys for ever.
			time.AfterFunc(d.timeout, func() { d.finish(load, nil, nil) })
		}
	}
}

func (c *directCall) deliver(result KeyResult) {
	c.results = append(c.results, result)
	delete(c.missing, result.Key)
	if len(c.missing) == 0 {
		close(c.done)
	}
}

// withMostTime returns nil if all calls have ended.
func (calls directCalls) withMostTime() *directCall {
	var best *directCall
	latest := time.Now()
	for c := range calls {
		if c.ctx.Err() == nil && c.deadline.After(latest) {
			best = c
			latest = c.deadline
		}
	}
	return best
}
