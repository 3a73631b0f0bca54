// Package transport carries calls to the nodes. It knows nothing of codecs or of the public errors.
//
//	Transport    deadlines and retries
//	write        the attempts of one write
//	pool         name resolution, reconnects and the routing table
//	connection   one node: admission, failure detection and unary calls
//	batcher      the streams of one connection
//	stream       the calls of one stream, with its loads and the heartbeat of its lease
package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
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
	TLS            *tls.Config
	Token          string
	TokenFile      string
	ReadTimeout    time.Duration
	WriteTimeout   time.Duration
	DisableTracing bool
	Logger         *slog.Logger
	LookupHost     func(ctx context.Context, host string) ([]string, error)
	DialContext    func(ctx context.Context, network, address string) (net.Conn, error)
}

// Transport calls the nodes of one cluster. Keys and group names must have been validated.
type Transport struct {
	pool      *pool
	hotKeys   hotKeys
	throttle  retryThrottle
	retries   atomic.Uint64
	abandoned abandonedWrites
}

// New starts connecting in the background.
func New(config Config) (*Transport, error) {
	if config.ReadTimeout < 0 || config.WriteTimeout < 0 {
		return nil, errors.New("a timeout is negative")
	}
	var targets []target
	for address := range strings.SplitSeq(config.Address, ",") {
		t, err := parseTarget(address)
		if err != nil {
			return nil, fmt.Errorf("invalid address %q: %w; expected host:port or https://host:port", address, err)
		}
		if t.https && config.TLS == nil {
			config.TLS = new(tls.Config)
		}
		targets = append(targets, t)
	}
	tokens, err := newTokenSource(config.Token, config.TokenFile)
	if err != nil {
		return nil, err
	}
	return &Transport{pool: newPool(config, targets, tokens)}, nil
}

// Close fails all calls, and waits for the background tasks.
func (t *Transport) Close() {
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

// Retries returns the number of second attempts so far.
func (t *Transport) Retries() uint64 {
	return t.retries.Load()
}

// Ready waits for a connection to a node that has a membership.
func (t *Transport) Ready(ctx context.Context) *Failure {
	deadline := deadlineOf(ctx, t.pool.config.ReadTimeout)
	for {
		table := t.pool.table.Load()
		if len(table.connections) > 0 && table.connections[0].owners.Load().Node != "" {
			return nil
		}
		if failure := t.pool.awaitChange(ctx, deadline, table); failure != nil {
			return failure
		}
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
	to.hasFallback = o.HasFallback
	return to
}

// isPlain reports whether any node can serve the read equally well, also outside a Session stream.
func (o *ReadOptions) isPlain() bool {
	return o.Getter == nil && o.Near == nil
}

// Get reads one key.
func (t *Transport) Get(ctx context.Context, options *ReadOptions, key string) (wire.Result, *Failure) {
	return t.get(ctx, deadlineOf(ctx, t.pool.config.ReadTimeout), options, key)
}

func (t *Transport) get(ctx context.Context, deadline time.Time, options *ReadOptions, key string) (wire.Result, *Failure) {
	to := options.route(key)
	if options.isPlain() && t.hotKeys.record(to.hash) {
		to = route{}
	}
	var outcome reply
	failure := t.try(ctx, deadline, to, (*Failure).unavailable, func(c *connection) *Failure {
		outcome = t.read(ctx, deadline, c, options, wire.Query{Key: key})
		return outcome.failure
	})
	return outcome.result, failure
}

// LoadDirectly runs a getter without the cluster, and returns what a node would have answered.
func (t *Transport) LoadDirectly(ctx context.Context, getter Getter, keys []string) []KeyResult {
	ctx, cancel := context.WithDeadline(ctx, deadlineOf(ctx, t.pool.config.ReadTimeout))
	defer cancel()
	done := make(chan []*cachepb.GetterResult, 1)
	go getter.Load(ctx, keys, func(results []*cachepb.GetterResult) { done <- results })
	outcomes := make([]KeyResult, len(keys))
	select {
	case results := <-done:
		for i, key := range keys {
			result := wire.FromGetter(results[i])
			outcomes[i] = KeyResult{Key: key, Result: result, Failure: FromMessage(result.Failure)}
		}
	case <-ctx.Done():
		for i, key := range keys {
			outcomes[i] = KeyResult{Key: key, Failure: interrupted(ctx.Err())}
		}
	}
	return outcomes
}

// try makes an attempt, and at most one more on another connection.
func (t *Transport) try(
	ctx context.Context, deadline time.Time, to route, retryable func(*Failure) bool, attempt func(*connection) *Failure,
) *Failure {
	var failed *connection
	for {
		c, failure := t.pool.pick(ctx, deadline, to, failed)
		if failure != nil {
			return failure.asUnsent()
		}
		failure = attempt(c)
		switch {
		case failure == nil:
			t.throttle.recordSuccess()
			return nil
		case failure == connectionRetired:
			c.retire() // Waits until the routing table is updated.
			continue
		case failure.Reason == cachepb.ReasonNotReady && t.Connections() == 1 && time.Since(c.opened) > maxBackoff:
			// Behind a load balancer, only a new connection leads to another node.
			c.retire()
		}
		if failed != nil || !retryable(failure) {
			return failure
		}
		// The calls of a lost connection fail together, which says nothing about the other nodes.
		if !c.isRetired() && !t.throttle.recordFailure() {
			return failure
		}
		t.retries.Add(1)
		failed = c
	}
}

// read makes one attempt.
func (t *Transport) read(
	ctx context.Context, deadline time.Time, c *connection, options *ReadOptions, query wire.Query,
) reply {
	legacy := c.batcher.legacy.Load()
	query.Header = wire.Header{Group: options.Group, HasGetter: options.Getter != nil}
	query.Borrow = options.Near != nil && !legacy && (len(query.Keys) > 0 || options.Near.Wants(query.Key))
	if query.HasGetter && legacy {
		return reply{failure: gettersUnsupported(c.address)}
	}
	if span := trace.SpanContextFromContext(ctx); span.IsSampled() && !t.pool.config.DisableTracing {
		// On a Session stream only misses get a span, and on a Batch stream nothing does.
		if (options.isPlain() || legacy) && c.tryAcquire(c.tracedReads) {
			defer c.release(c.tracedReads)
			return readUnary(ctx, deadline, c, query)
		}
		query.Trace = traceOf(span)
	}
	if failure := c.acquire(ctx, deadline, c.reads); failure != nil {
		return reply{failure: failure}
	}
	defer c.release(c.reads)
	return c.batcher.read(ctx, deadline, &query, options)
}

func readUnary(ctx context.Context, deadline time.Time, c *connection, query wire.Query) reply {
	if query.Key == "" {
		var response cachepb.GetManyResponse
		request := &cachepb.GetManyRequest{Group: query.Group, Keys: AsBytes(query.Keys)}
		failure := c.invoke(ctx, deadline, "GetMany", request, &response)
		return reply{results: wire.FromGetMany(&response), failure: failure}
	}
	var response cachepb.GetResponse
	request := &cachepb.GetRequest{Group: query.Group, Key: []byte(query.Key)}
	if failure := c.invoke(ctx, deadline, "Get", request, &response); failure != nil {
		return reply{failure: failure}
	}
	result := wire.FromGet(&response)
	return reply{result: result, failure: FromMessage(result.Failure)}
}

// KeyResult is the outcome for one key of a GetMany.
type KeyResult struct {
	Key     string
	Result  wire.Result
	Failure *Failure
}

// GetMany reads any number of keys, from all of their owners at once. The results are in no particular order.
func (t *Transport) GetMany(ctx context.Context, options *ReadOptions, keys []string) []KeyResult {
	deadline := deadlineOf(ctx, t.pool.config.ReadTimeout)
	table := t.pool.table.Load()
	byOwner := make(map[*connection][]string)
	for _, key := range keys {
		owner := table.owner(routeOf(key))
		byOwner[owner] = append(byOwner[owner], key)
	}
	done := make(chan []KeyResult, len(byOwner))
	for _, owned := range byOwner {
		go func() {
			results := make([]KeyResult, 0, len(owned))
			for chunk := range Chunks(owned) {
				results = t.getChunk(ctx, deadline, options, chunk, results)
			}
			done <- results
		}()
	}
	results := make([]KeyResult, 0, len(keys))
	for range byOwner {
		results = append(results, <-done...)
	}
	return results
}

// getChunk appends the results for keys that fit into one request. Their values may need several responses.
func (t *Transport) getChunk(
	ctx context.Context, deadline time.Time, options *ReadOptions, keys []string, results []KeyResult,
) []KeyResult {
	var overflow []string
	failure := t.try(ctx, deadline, options.route(keys[0]), (*Failure).unavailable, func(c *connection) *Failure {
		outcome := t.read(ctx, deadline, c, options, wire.Query{Keys: keys})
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
		keys = append(remaining, keys[answered:]...)
		return outcome.failure
	})
	for _, key := range keys {
		results = append(results, KeyResult{Key: key, Failure: failure})
	}
	if len(overflow) > 0 {
		// This value alone may exceed the limit of a GetMany. A Get has none.
		result, failure := t.get(ctx, deadline, options, overflow[0])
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
