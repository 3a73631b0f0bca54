// The connection pool: resolves the targets, and keeps one connection to each of their addresses.

package transport

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
)

const (
	resolveInterval = 5 * time.Second
	// Names are also resolved after a failure, but not more often than this.
	minResolveInterval = 250 * time.Millisecond
	// Long enough to try a second DNS server.
	resolveTimeout = 6 * time.Second

	minBackoff = 25 * time.Millisecond
	maxBackoff = time.Second

	// Calls wait this long for a reconnect. In a longer outage they fail at once, so that they do not pile up.
	reconnectGrace = 2 * time.Second
	// The same for calls that can run their getter instead.
	fallbackGrace = 500 * time.Millisecond
)

type pool struct {
	config    Config
	tokens    *tokenSource
	ctx       context.Context
	cancel    context.CancelFunc
	tasks     sync.WaitGroup
	table     atomic.Pointer[routingTable]
	batches   atomic.Uint64
	bodyLimit bodyLimit
	outage    outageDetector
	// Set when a proxy has reset a stream of writes.
	unaryWritesUntil atomic.Pointer[time.Time]
	warnedOfZone     atomic.Bool

	mu          sync.Mutex
	connections []*connection
	// Why names do not resolve, and addresses are not connected.
	failures map[string]*Failure
}

func newPool(config Config, targets []target, tokens *tokenSource) *pool {
	p := &pool{config: config, tokens: tokens, failures: make(map[string]*Failure)}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.table.Store(&routingTable{emptySince: time.Now(), replaced: make(chan struct{})})
	p.outage.wake = make(chan struct{}, 1)
	p.tasks.Go(func() { p.outage.run(p.ctx, &p.table) })
	for _, t := range targets {
		p.tasks.Go(func() { p.follow(t) })
	}
	return p
}

func (p *pool) close() {
	p.cancel()
	p.tasks.Wait()
}

// follow runs keepConnected for each address of a target. While the name does not resolve, it keeps the last addresses.
func (p *pool) follow(t target) {
	failed := make(chan struct{}, 1)
	if t.isIP() {
		p.keepConnected(p.ctx, t, t.host, failed)
		return
	}
	running := make(map[string]context.CancelFunc)
	for {
		ips := p.resolve(t.host)
		for ip, stop := range running {
			if len(ips) > 0 && !slices.Contains(ips, ip) {
				stop()
				delete(running, ip)
			}
		}
		for _, ip := range ips {
			if running[ip] == nil {
				ctx, stop := context.WithCancel(p.ctx)
				running[ip] = stop
				p.tasks.Go(func() { p.keepConnected(ctx, t, ip, failed) })
			}
		}
		interval := resolveInterval
		if len(running) == 0 {
			interval = maxBackoff
		}
		sleep(p.ctx, minResolveInterval)
		select {
		case <-p.ctx.Done():
			return
		case <-failed:
		case <-time.After(interval - minResolveInterval):
		}
	}
}

func (p *pool) resolve(host string) []string {
	ctx, cancel := context.WithTimeout(p.ctx, resolveTimeout)
	defer cancel()
	ips, err := p.config.LookupHost(ctx, host)
	switch {
	case err != nil:
		p.setFailure(host, unreachable(host, err.Error()))
		return nil
	case len(ips) == 0:
		p.setFailure(host, unreachable(host, "the name has no addresses"))
	default:
		p.setFailure(host, nil)
	}
	return ips
}

// keepConnected replaces the connection to an address whenever it is retired, until ctx ends.
func (p *pool) keepConnected(ctx context.Context, t target, ip string, failed chan<- struct{}) {
	address := net.JoinHostPort(ip, t.port)
	defer p.setFailure(address, nil)
	backoff := minBackoff
	var lease *streamLease
	// A retired connection stays open during the first attempt to replace it. If that fails, it releases its lease.
	var retired *connection
	for ctx.Err() == nil {
		c, failure := connect(p, t, address)
		if failure == nil && !c.isUnary {
			if lease != nil {
				c.batcher.stream.lease.resume(lease)
			}
			lease = &c.batcher.stream.lease
		}
		if retired != nil {
			retired.leave()
		}
		retired = c
		p.setFailure(address, failure)
		if failure != nil {
			notify(failed)
			sleep(ctx, backoff/2+rand.N(backoff/2))
			backoff = min(2*backoff, maxBackoff)
			continue
		}
		backoff = minBackoff
		p.publish(c)
		p.checkZone()
		select {
		case <-ctx.Done():
			c.retire()
		case <-c.retired:
			sleep(ctx, minBackoff-time.Since(c.opened))
		}
	}
	if retired != nil {
		retired.leave()
	}
}

// setFailure records why a name or an address is unusable, or with nil that it no longer is.
func (p *pool) setFailure(name string, failure *Failure) {
	p.mu.Lock()
	previous := p.failures[name]
	if failure == nil {
		delete(p.failures, name)
	} else {
		p.failures[name] = failure
	}
	p.mu.Unlock()
	if failure == previous {
		return
	}
	p.publish()
	if previous == nil && p.ctx.Err() == nil {
		p.config.Logger.Warn("cannot connect to the cache", "error", failure.Message)
	}
}

// publish replaces the routing table, with these connections added and the retired ones removed.
func (p *pool) publish(added ...*connection) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.connections = slices.DeleteFunc(slices.Concat(p.connections, added), (*connection).isRetired)
	previous := p.table.Load()
	table := newRoutingTable(p.connections, p.config.Zone)
	if len(table.connections) == 0 {
		table.emptySince = previous.emptySince
		table.reconnecting = previous.reconnecting
		if len(previous.connections) > 0 {
			table.emptySince = time.Now()
			table.reconnecting = !errors.Is(context.Cause(previous.connections[0].ctx), errUnresponsive)
		}
		for _, name := range slices.Sorted(maps.Keys(p.failures)) {
			// A node's refusal explains more than another address that is down.
			if failure := p.failures[name]; table.failure == nil || failure.Code != codes.Unavailable {
				table.failure = failure
			}
		}
	}
	p.table.Store(table)
	close(previous.replaced)
}

// checkZone warns once of a zone that is probably misspelled.
func (p *pool) checkZone() {
	table := p.table.Load()
	if p.config.Zone == "" || !table.zone.IsMissing() || p.warnedOfZone.Swap(true) {
		return
	}
	p.config.GetterLogger.Warn("no cache node is in this client's zone, so all of its reads cross zones",
		"zone", p.config.Zone, "nodeZones", slices.Compact(slices.Sorted(maps.Values(table.zoneOf))))
}

// pick returns a connection, and waits for one unless the cluster is known to be unreachable.
func (p *pool) pick(ctx context.Context, deadline time.Time, to route, failed *connection) (*connection, *Failure) {
	var waitingSince time.Time
	for {
		if err := ctx.Err(); err != nil {
			return nil, interrupted(err)
		}
		if p.ctx.Err() != nil {
			return nil, interrupted(ErrClosed)
		}
		if to.hasFallback && p.outage.shouldFallBack(deadline) {
			return nil, noNodeResponds
		}
		table := p.table.Load()
		if c := table.pick(to, failed); c != nil {
			return c, nil
		}
		waitingSince = cmp.Or(waitingSince, time.Now())
		giveUp := giveUpTime(table, to, waitingSince, deadline)
		if failure := p.awaitChange(ctx, giveUp, table); failure != nil {
			if giveUp.Before(deadline) && ctx.Err() == nil && p.ctx.Err() == nil {
				failure.Cause = nil // The call has not timed out.
			}
			return nil, failure
		}
	}
}

// giveUpTime returns until when a call waits for a table with connections.
func giveUpTime(table *routingTable, to route, waitingSince, deadline time.Time) time.Time {
	switch {
	case to.hasFallback:
		grace := fallbackGrace
		if table.reconnecting && table.failure == nil {
			grace = reconnectGrace // A busy node is slow to accept a connection.
		}
		// The getter needs some of the time.
		return earlier(table.emptySince.Add(grace), waitingSince.Add(deadline.Sub(waitingSince)/2))
	case table.failure != nil:
		return earlier(table.emptySince.Add(reconnectGrace), deadline)
	default:
		return deadline
	}
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// awaitChange waits until a table is replaced. If that takes too long, the failure says why no node is usable.
func (p *pool) awaitChange(ctx context.Context, deadline time.Time, table *routingTable) *Failure {
	failure := Failure{Code: codes.Unavailable, Message: "no node is ready"}
	if table.failure != nil {
		failure = *table.failure
	}
	select {
	case <-table.replaced:
		return nil
	case <-p.ctx.Done():
		return interrupted(ErrClosed)
	case <-ctx.Done():
		failure.Cause = ctx.Err()
	case <-time.After(time.Until(deadline)):
		failure.Cause = context.DeadlineExceeded
	}
	return &failure
}

func sleep(ctx context.Context, duration time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
}

// notify signals a channel with a buffer of one, unless a signal is already pending.
func notify(signal chan<- struct{}) {
	select {
	case signal <- struct{}{}:
	default:
	}
}
