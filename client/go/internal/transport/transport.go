// Package transport carries calls to the nodes. It knows nothing of codecs or of the public errors.
//
//	Transport    deadlines and retries
//	sharedGets   concurrent Gets of one key
//	DirectLoads  getters that run without the cluster
//	offer        a result that has outlasted its load
//	write        the attempts of one write
//	pending      failed removals, which are repeated
//	pool         name resolution, reconnects and the routing table
//	connection   one node: admission, failure detection and unary calls
//	writeStreams the streams for the small writes of one connection
//	batcher      the Session stream of one connection
//	stream       the calls of that stream, with its loads and its lease
package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/near"
	"groupcache.example/client/go/internal/wire"
)

// Config is the public Config, with its defaults filled in.
type Config struct {
	Address        string
	Zone           string
	TLS            *tls.Config
	Token          string
	TokenFile      string
	ReadTimeout    time.Duration
	WriteTimeout   time.Duration
	DisableTracing bool
	Logger         *slog.Logger
	// GetterLogger gets the problems that no error reports, such as those of getters.
	GetterLogger *slog.Logger
	LookupHost   func(ctx context.Context, host string) ([]string, error)
	DialContext  func(ctx context.Context, network, address string) (net.Conn, error)

	DisableRepeatedRemovals bool
}

// Transport calls the nodes of one cluster. Keys and group names must have been validated.
type Transport struct {
	pool        *pool
	started     time.Time
	hotKeys     hotKeys
	shared      sharedGets
	failovers   retryBudget
	busyRetries retryBudget
	retries     atomic.Uint64
	abandoned   abandonedWrites
	pending     *pendingRemovals
	repeats     sync.WaitGroup
	stopRepeats context.CancelFunc
}

// New starts connecting in the background.
func New(config Config) (*Transport, error) {
	if config.ReadTimeout < 0 || config.WriteTimeout < 0 {
		return nil, errors.New("a timeout is negative")
	}
	if strings.ContainsFunc(config.Zone, func(r rune) bool { return r < ' ' || r > '~' }) {
		return nil, fmt.Errorf("invalid zone %q in Zone or GROUPCACHE_ZONE: must be printable ASCII", config.Zone)
	}
	var targets []target
	for address := range strings.SplitSeq(config.Address, ",") {
		if strings.TrimSpace(address) == "" {
			continue
		}
		t, err := parseTarget(address)
		if err != nil {
			return nil, fmt.Errorf("invalid address %q: %w; expected host:port or https://host:port", address, err)
		}
		if t.https && config.TLS == nil {
			config.TLS = new(tls.Config)
		}
		targets = append(targets, t)
	}
	if len(targets) == 0 {
		return nil, fmt.Errorf("invalid address %q: expected host:port or https://host:port", config.Address)
	}
	tokens, err := newTokenSource(config.Token, config.TokenFile)
	if err != nil {
		return nil, err
	}
	ctx, stopRepeats := context.WithCancel(context.Background())
	t := &Transport{
		pool:        newPool(config, targets, tokens),
		started:     time.Now(),
		shared:      sharedGets{keys: make(map[sharedKey]*sharedCalls)},
		failovers:   retryBudget{cost: failoverCost},
		busyRetries: retryBudget{cost: busyCost},
		pending:     newPendingRemovals(config.GetterLogger),
		stopRepeats: stopRepeats,
	}
	t.repeats.Go(func() { t.repeatRemovals(ctx) })
	return t, nil
}

// Close repeats the pending removals, fails all calls, and waits for the background tasks.
func (t *Transport) Close() {
	t.stopRepeats()
	t.repeats.Wait()
	t.pending.close()
	t.pool.close()
}

// Connections returns the number of connections that calls are sent to.
func (t *Transport) Connections() int {
	return len(t.pool.table.Load().connections)
}

// Batches returns the number of messages with Gets so far.
func (t *Transport) Batches() uint64 {
	return t.pool.batches.Load()
}

// Retries returns the number of further attempts so far.
func (t *Transport) Retries() uint64 {
	return t.retries.Load()
}

// Ready waits for a connection to a node that has a membership.
func (t *Transport) Ready(ctx context.Context) *Failure {
	deadline := deadlineOf(ctx, t.pool.config.ReadTimeout)
	isReady := func(c *connection) bool { return c.isUnary || c.owners.Load().Node != "" }
	for {
		table := t.pool.table.Load()
		if slices.ContainsFunc(table.connections, isReady) {
			return nil
		}
		if failure := t.pool.awaitChange(ctx, deadline, table); failure != nil {
			return failure
		}
	}
}

// Await waits until a channel is closed, unless the context ends or the transport is closed first.
func (t *Transport) Await(ctx context.Context, done <-chan struct{}) *Failure {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return interrupted(ctx.Err())
	case <-t.pool.ctx.Done():
		return interrupted(ErrClosed)
	}
}

// ReadOptions says where and how keys are read.
type ReadOptions struct {
	Group string
	// Getter, if not nil, loads missing keys when a node asks for that.
	Getter Getter
	// Near, if not nil, receives the results that a node lends.
	Near *near.Cache
	// HasFallback makes the call give up early if there is no connection.
	HasFallback bool
}

func (o *ReadOptions) route(key string) route {
	to := routeOf(key)
	to.readGroup = o.Group
	to.hasFallback = o.HasFallback
	return to
}

// isPlain reports whether the read can also be served outside a Session stream.
func (o *ReadOptions) isPlain() bool {
	return o.Getter == nil && o.Near == nil
}

func (o *ReadOptions) retryPolicy(depth uint8) retryPolicy {
	return retryPolicy{failsOver: (*Failure).unavailable, waitsForRoom: waitsForRoom(o.Getter != nil, depth)}
}

func waitsForRoom(hasGetter bool, depth uint8) bool {
	return hasGetter || depth > 0
}

// Get reads one key into result. Returning that through each layer would cost measurable time.
func (t *Transport) Get(ctx context.Context, options *ReadOptions, key string, result *wire.Result) *Failure {
	deadline, ok := ctx.Deadline()
	if !ok {
		// Unlike time.Now, this reads only the monotonic clock.
		deadline = t.started.Add(time.Since(t.started)).Add(t.pool.config.ReadTimeout)
	}
	to := options.route(key)
	concurrent := &t.shared.counters[to.hash%getCounters]
	defer concurrent.Add(-1)
	// How long a Get waits for a connection depends on its own deadline.
	if concurrent.Add(1) <= maxUnsharedGets || (options.HasFallback && t.Connections() == 0) {
		return t.get(ctx, deadline, options, to, key, result)
	}
	return t.getShared(ctx, deadline, options, to, key, result)
}

func (t *Transport) getShared(
	ctx context.Context, deadline time.Time, options *ReadOptions, to route, key string, result *wire.Result,
) (failure *Failure) {
	shared := sharedKey{
		group: options.Group, key: key, depth: depthOf(ctx), timeout: classOf(time.Until(deadline)),
		hasGetter: options.Getter != nil, hasFallback: options.HasFallback, borrows: options.Near != nil,
	}
	*result, failure = t.shared.get(ctx, deadline, shared, func() (wire.Result, *Failure) {
		failure := t.get(ctx, deadline, options, to, key, result)
		return *result, failure
	})
	return failure
}

func (t *Transport) get(
	ctx context.Context, deadline time.Time, options *ReadOptions, to route, key string, result *wire.Result,
) *Failure {
	// A near cache absorbs hot keys itself, and only their replicas always lend them.
	if options.Near == nil {
		to.spread = t.hotKeys.recordRead(to.hash, len(t.pool.table.Load().spreadOver(to)))
	}
	_, isOffer := options.Getter.(*offer)
	query := wire.Query{Header: wire.Header{Depth: depthOf(ctx), Uncounted: isOffer}, Key: key}
	var outcome reply
	failure := t.try(ctx, deadline, to, options.retryPolicy(query.Depth), func(c *connection) *Failure {
		t.read(ctx, deadline, c, options, &query, &outcome)
		if outcome.failure == nil {
			return nil
		}
		if own, ok := outcome.loaded[key]; ok {
			outcome = reply{result: own}
		}
		return outcome.failure
	})
	*result = outcome.result
	return failure
}

// read makes one attempt, unless it is throttled. The reply is not returned, because copying it costs measurable time.
func (t *Transport) read(
	ctx context.Context, deadline time.Time, c *connection, options *ReadOptions, query *wire.Query, outcome *reply,
) {
	if !c.throttle.allows(options.Group, deadline) {
		*outcome = reply{failure: throttled}
		return
	}
	t.sendRead(ctx, deadline, c, options, query, outcome)
	if outcome.isBusy() {
		c.throttle.recordRefused(options.Group, outcome.timeout)
	} else if outcome.failure == nil || outcome.failure.Reason == cachepb.ReasonLoaderFailed {
		c.throttle.recordAccepted(options.Group, outcome.timeout)
	}
}

func (t *Transport) sendRead(
	ctx context.Context, deadline time.Time, c *connection, options *ReadOptions, query *wire.Query, outcome *reply,
) {
	query.Group = options.Group
	query.HasGetter = options.Getter != nil
	if c.isUnary {
		*outcome = readWithoutSession(ctx, deadline, c, query)
		return
	}
	query.Borrow = options.Near != nil && (len(query.Keys) > 0 || options.Near.Wants(query.Key))
	if span := trace.SpanContextFromContext(ctx); span.IsSampled() && !t.pool.config.DisableTracing {
		// On a Session stream only misses get a span.
		if options.isPlain() && c.tryAcquire(c.unaryReads) {
			defer c.release(c.unaryReads)
			*outcome = readUnary(ctx, deadline, c, query)
			return
		}
		query.Trace = traceOf(span)
	}
	if c.tryEnter() {
		defer c.leave()
	} else {
		slots := c.reads[query.Depth]
		if failure := c.acquire(ctx, deadline, slots); failure != nil {
			*outcome = reply{failure: failure}
			return
		}
		defer c.release(slots)
	}
	c.batcher.read(ctx, deadline, query, options, outcome)
}

func readWithoutSession(ctx context.Context, deadline time.Time, c *connection, query *wire.Query) reply {
	if query.HasGetter {
		return reply{failure: gettersUnsupported(c.address)}
	}
	if failure := c.acquire(ctx, deadline, c.unaryReads); failure != nil {
		return reply{failure: failure}
	}
	defer c.release(c.unaryReads)
	return readUnary(ctx, deadline, c, query)
}

func readUnary(ctx context.Context, deadline time.Time, c *connection, query *wire.Query) reply {
	timeout := time.Until(deadline)
	if query.Key == "" {
		var response cachepb.GetManyResponse
		request := &cachepb.GetManyRequest{Group: query.Group, Keys: AsBytes(query.Keys)}
		failure := c.invoke(ctx, deadline, c.channel, "GetMany", request, &response)
		return reply{results: wire.FromGetMany(&response), failure: failure, timeout: timeout}
	}
	var response cachepb.GetResponse
	request := &cachepb.GetRequest{Group: query.Group, Key: []byte(query.Key)}
	if failure := c.invoke(ctx, deadline, c.channel, "Get", request, &response); failure != nil {
		return reply{failure: failure, timeout: timeout}
	}
	result := wire.FromGet(&response)
	return reply{result: result, failure: FromMessage(result.Failure), timeout: timeout}
}

// IsCached reports whether a key has a fresh value. It neither starts a load nor waits for one, and counts as no read.
func (t *Transport) IsCached(ctx context.Context, group, key string) (bool, *Failure) {
	deadline := deadlineOf(ctx, t.pool.config.ReadTimeout)
	request := &cachepb.GetRequest{Group: group, Key: []byte(key), OnlyIfCached: true, Uncounted: true}
	var response cachepb.GetResponse
	failure := t.try(ctx, deadline, routeOf(key), retryPolicy{failsOver: (*Failure).unavailable}, func(c *connection) *Failure {
		if failure := c.acquire(ctx, deadline, c.unaryReads); failure != nil {
			return failure
		}
		defer c.release(c.unaryReads)
		return c.invoke(ctx, deadline, c.channel, "Get", request, &response)
	})
	return wire.FromGet(&response).Found, failure
}

// KeyResult is the outcome for one key of a GetMany.
type KeyResult struct {
	Key     string
	Result  wire.Result
	Failure *Failure
}

// GetMany reads any number of keys, from all of their nodes at once. The results are in no particular order.
func (t *Transport) GetMany(ctx context.Context, options *ReadOptions, keys []string) []KeyResult {
	deadline := deadlineOf(ctx, t.pool.config.ReadTimeout)
	table := t.pool.table.Load()
	byNode := make(map[*connection][]string)
	for _, key := range keys {
		node := table.preferred(options.route(key), nil)
		byNode[node] = append(byNode[node], key)
	}
	done := make(chan []KeyResult, len(byNode))
	for _, nodeKeys := range byNode {
		go func() {
			results := make([]KeyResult, 0, len(nodeKeys))
			for chunk := range Chunks(nodeKeys) {
				results = t.getChunk(ctx, deadline, options, chunk, results)
			}
			done <- results
		}()
	}
	results := make([]KeyResult, 0, len(keys))
	for range byNode {
		results = append(results, <-done...)
	}
	return results
}

// getChunk appends the results for keys that fit into one request. Their values may need several responses.
func (t *Transport) getChunk(
	ctx context.Context, deadline time.Time, options *ReadOptions, keys []string, results []KeyResult,
) []KeyResult {
	var overflow []string
	depth := depthOf(ctx)
	failure := t.try(ctx, deadline, options.route(keys[0]), options.retryPolicy(depth), func(c *connection) *Failure {
		var outcome reply
		t.read(ctx, deadline, c, options, &wire.Query{Header: wire.Header{Depth: depth}, Keys: keys}, &outcome)
		answered := min(len(outcome.results), len(keys))
		if outcome.failure == nil && answered < len(keys) {
			return &Failure{Code: codes.Internal, Message: "the response lacks results"}
		}
		var remaining []string
		for i, result := range outcome.results[:answered] {
			switch failure := FromMessage(result.Failure); {
			case failure != nil && failure.Reason == cachepb.ReasonTooLarge:
				overflow = append(overflow, keys[i])
			case failure != nil && failure.unavailable():
				remaining = append(remaining, keys[i])
				outcome.failure = failure
			default:
				results = append(results, KeyResult{Key: keys[i], Result: result, Failure: failure})
			}
		}
		for _, key := range keys[answered:] {
			if result, ok := outcome.loaded[key]; ok {
				results = append(results, KeyResult{Key: key, Result: result})
			} else {
				remaining = append(remaining, key)
			}
		}
		keys = remaining
		if len(keys) == 0 {
			return nil
		}
		return outcome.failure
	})
	for _, key := range keys {
		results = append(results, KeyResult{Key: key, Failure: failure})
	}
	if len(overflow) > 0 {
		// This value alone may exceed the limit of a GetMany. A Get has none.
		var result wire.Result
		failure := t.get(ctx, deadline, options, options.route(overflow[0]), overflow[0], &result)
		results = append(results, KeyResult{Key: overflow[0], Result: result, Failure: failure})
	}
	if len(overflow) > 1 {
		return t.getChunk(ctx, deadline, options, overflow[1:], results)
	}
	return results
}

func deadlineOf(ctx context.Context, timeout time.Duration) time.Time {
	if deadline, ok := ctx.Deadline(); ok {
		return deadline
	}
	return time.Now().Add(timeout)
}
