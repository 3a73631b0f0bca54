// One connection to a node: its lifetime, its failure detector and its unary calls.

package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/wire"
)

// Proxies may allow only 128 requests per connection. Each kind of call has its own share, so that Gets which
// wait for a loader hold up neither writes nor probes.
const (
	maxUnaryReads = 32
	maxWrites     = 90
	// The lower limit of large writes.
	maxCostlyWrites    = 64
	maxSmallWriteBytes = 4 << 10
	// The reads of each depth on the Session stream. Further ones wait in the client.
	maxReads = 6120
	// While a connection has no more calls than this, reads skip their semaphore and its two locks.
	fewCalls = 255
)

const (
	// A node that sends nothing is probed every second, and after 3 s its connection is closed. That leaves a Get time
	// for its retry. gRPC's own keepalive cannot be set below 10 s.
	monitorInterval    = 500 * time.Millisecond
	intervalsPerProbe  = 2
	maxSilentIntervals = 6

	// Eight times the largest value that a group can allow.
	maxResponseBytes = 64 << 20
	// With a dynamic window, gRPC would send a ping for nearly every response to estimate the bandwidth.
	windowBytes = 4 << 20
)

// gRPC has the HTTP/2 error code only in its message.
const refusedStream = "RST_STREAM with error code: REFUSED_STREAM"

var errUnresponsive = errors.New("the node does not respond")

// A connection accepts calls until it is retired, and closes when the last of them has ended.
type connection struct {
	pool    *pool
	address string
	token   string
	opened  time.Time
	channel *grpc.ClientConn
	batcher *batcher
	// Set before the first call if a proxy refuses the Session stream. The owners then stay unknown.
	isUnary bool
	// Canceling ctx closes the connection at once.
	ctx    context.Context
	cancel context.CancelCauseFunc

	// The node's last report. ready is closed after the first.
	owners atomic.Pointer[cachepb.Owners]
	ready  chan struct{}
	// The first reading comes with the owners, and later ones with the results of writes.
	clocks nodeClocks
	// Whether the node has responded in the current interval of the monitor.
	responded atomic.Bool

	// Calls and getters in progress. drained is signaled when none are left after the retirement.
	calls      atomic.Int64
	drained    chan struct{}
	retired    chan struct{}
	retireOnce sync.Once

	throttle readThrottle
	// Semaphores. Reads have one for each depth, because those of a lower depth may be waiting for them.
	reads        [maxDepth + 1]chan struct{}
	unaryReads   chan struct{}
	costlyWrites chan struct{}
	// Held by the write that gets the next slot, so that writes are admitted in order.
	nextWrite    chan struct{}
	writeSlots   *writeSlots
	writeStreams writeStreams
}

// connect returns a connection once the node has responded on it. It stays open until the caller calls leave.
func connect(p *pool, t target, address string) (*connection, *Failure) {
	var accepted atomic.Bool
	dialer := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		socket, err := p.config.DialContext(ctx, "tcp", address)
		accepted.Store(err == nil)
		return socket, err
	})
	dial := func() (*grpc.ClientConn, error) {
		return grpc.NewClient("passthrough:///"+url.PathEscape(address), append(dialOptions(&p.config, t), dialer)...)
	}
	channel, err := dial()
	if err != nil {
		return nil, unreachable(address, err.Error())
	}
	c := &connection{
		pool:         p,
		address:      address,
		token:        p.tokens.current(),
		opened:       time.Now(),
		channel:      channel,
		ready:        make(chan struct{}),
		drained:      make(chan struct{}, 1),
		retired:      make(chan struct{}),
		unaryReads:   make(chan struct{}, maxUnaryReads),
		costlyWrites: make(chan struct{}, maxCostlyWrites),
		nextWrite:    make(chan struct{}, 1),
		writeSlots:   newWriteSlots(channel, dial),
	}
	for depth := range c.reads {
		c.reads[depth] = make(chan struct{}, maxReads-fewCalls)
	}
	c.calls.Add(1)
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	c.writeStreams.connection = c
	c.batcher = newBatcher(c)
	p.tasks.Go(c.batcher.run)
	p.tasks.Go(c.monitor)
	if failure := c.awaitNode(); failure != nil {
		c.retire()
		c.leave()
		closedByPeer := accepted.Load() && failure.unavailable() && !errors.Is(context.Cause(c.ctx), errUnresponsive)
		if closedByPeer && failure.Reason == "" && p.config.TLS == nil {
			failure.Message += " (is this the data port, and does it require TLS?)"
		}
		return nil, failure
	}
	p.tasks.Go(c.retireOnGoAway)
	return c, nil
}

// awaitNode waits until a node has accepted the Session stream or, if that is refused, has answered a unary call.
func (c *connection) awaitNode() *Failure {
	select {
	case <-c.ready:
		return nil
	case <-c.batcher.ended:
	}
	// A proxy may allow only the methods of CacheService.
	if code := c.batcher.failure.Code; c.isRetired() || (code != codes.Unimplemented && code != codes.PermissionDenied) {
		return c.batcher.failure
	}
	// The monitor ends the call before this deadline. No group has an empty name, so a node that is ready and accepts
	// the token rejects only that.
	deadline := time.Now().Add(2 * maxSilentIntervals * monitorInterval)
	var response cachepb.GetManyResponse
	failure := c.invoke(c.pool.ctx, deadline, c.channel, "GetMany", new(cachepb.GetManyRequest), &response)
	if failure != nil && (failure.Reason == "" || failure.unavailable() || failure.Code == codes.Unauthenticated) {
		return failure
	}
	c.isUnary = true
	c.recordResponse()
	c.owners.Store(new(cachepb.Owners))
	return nil
}

func dialOptions(config *Config, t target) []grpc.DialOption {
	security := insecure.NewCredentials()
	if config.TLS != nil {
		// gRPC takes the server name from the authority, and rejects one that differs by the port.
		settings := config.TLS.Clone()
		if settings.ServerName != "" {
			t.host = settings.ServerName
			settings.ServerName = ""
		}
		security = credentials.NewTLS(settings)
	}
	return []grpc.DialOption{
		grpc.WithTransportCredentials(security),
		grpc.WithAuthority(t.authority(config.TLS != nil)),
		grpc.WithStaticStreamWindowSize(windowBytes),
		grpc.WithStaticConnWindowSize(windowBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)),
	}
}

// monitor runs as long as the connection. It counts intervals, not time, so that a pause of this process is not blamed
// on the node.
func (c *connection) monitor() {
	defer c.close()
	silentIntervals := 0
	for {
		select {
		case <-c.pool.ctx.Done():
			return
		case <-c.drained:
			return
		case <-time.After(monitorInterval):
		}
		// A stream keeps the token with which it was opened.
		if c.pool.tokens.current() != c.token {
			c.retire()
		}
		c.writeSlots.closeIdle()
		if c.responded.Swap(false) {
			silentIntervals = 0
			continue
		}
		silentIntervals++
		if silentIntervals == maxSilentIntervals {
			c.cancel(errUnresponsive)
			return
		}
		if silentIntervals%intervalsPerProbe == 0 && c.owners.Load() != nil {
			c.probe()
		}
	}
}

// retireOnGoAway has the stream replaced before a proxy that shuts down cuts it. gRPC lets streams continue after a
// GOAWAY, and only changes the state of their channel.
func (c *connection) retireOnGoAway() {
	// A stream can start just before the channel reports that it is ready.
	c.channel.WaitForStateChange(c.ctx, connectivity.Connecting)
	if c.channel.WaitForStateChange(c.ctx, connectivity.Ready) {
		c.retire()
	}
}

// probe asks the node for a response.
func (c *connection) probe() {
	if !c.batcher.probe() {
		c.pool.tasks.Go(c.checkHealth)
	}
}

func (c *connection) recordResponse() {
	c.responded.Store(true)
	// All connections share this flag, and reading it is cheaper.
	if responded := &c.pool.outage.responded; !responded.Load() {
		responded.Store(true)
	}
}

// close ends the streams gracefully, unless the node is unresponsive, and then the unary calls.
func (c *connection) close() {
	if c.ctx.Err() == nil {
		c.batcher.close()
	}
	c.cancel(net.ErrClosed)
	c.writeStreams.close()
	c.writeSlots.close()
}

// checkHealth is the probe for a connection without Gets. Any response will do, also an error from a proxy.
func (c *connection) checkHealth() {
	ctx, cancel := context.WithTimeout(c.ctx, maxSilentIntervals*monitorInterval)
	defer cancel()
	var node peer.Peer
	err := c.channel.Invoke(ctx, "/grpc.health.v1.Health/Check", &emptypb.Empty{}, &emptypb.Empty{}, grpc.Peer(&node))
	if err == nil || (node.Addr != nil && ctx.Err() == nil) {
		c.recordResponse()
	}
}

func (c *connection) setOwners(owners *cachepb.Owners) {
	c.clocks.record(owners.Time, time.Now())
	if c.owners.Swap(owners) == nil {
		close(c.ready)
	} else {
		c.pool.publish()
		c.pool.checkZone()
	}
}

// retire removes the connection from the routing table, and lets its calls finish.
func (c *connection) retire() {
	c.retireOnce.Do(func() {
		close(c.retired)
		c.pool.publish()
		if c.calls.Load() == 0 {
			notify(c.drained)
		}
	})
}

func (c *connection) isRetired() bool {
	select {
	case <-c.retired:
		return true
	default:
		return false
	}
}

// tryEnter admits a read if there are few calls. The caller must then call leave.
func (c *connection) tryEnter() bool {
	// Count first, as in admit.
	if c.calls.Add(1) <= fewCalls && !c.isRetired() {
		return true
	}
	c.leave()
	return false
}

// tryAcquire admits a call if the semaphore has room. The caller must then call release.
func (c *connection) tryAcquire(semaphore chan struct{}) bool {
	select {
	case semaphore <- struct{}{}:
		return c.admit(semaphore)
	default:
		return false
	}
}

// acquire is like tryAcquire, but waits for room.
func (c *connection) acquire(ctx context.Context, deadline time.Time, semaphore chan struct{}) *Failure {
	if c.tryAcquire(semaphore) {
		return nil
	}
	select {
	case semaphore <- struct{}{}:
		if c.admit(semaphore) {
			return nil
		}
		return connectionRetired
	case <-c.retired:
		return connectionRetired
	case <-ctx.Done():
		return interrupted(ctx.Err()).asUnsent()
	case <-time.After(time.Until(deadline)):
		return timedOut().asUnsent()
	}
}

// admitWrite waits for room, and then calls send with the channel to use.
func (c *connection) admitWrite(
	ctx context.Context, deadline time.Time, request proto.Message, send func(*grpc.ClientConn) *Failure,
) *Failure {
	if proto.Size(request) > maxSmallWriteBytes {
		if failure := c.acquire(ctx, deadline, c.costlyWrites); failure != nil {
			return failure
		}
		defer c.release(c.costlyWrites)
	}
	if failure := c.acquire(ctx, deadline, c.nextWrite); failure != nil {
		return failure
	}
	defer c.leave()
	channel, failure := c.writeSlots.acquire(ctx, deadline, c.retired)
	<-c.nextWrite
	if failure != nil {
		return failure
	}
	defer c.writeSlots.release(channel)
	return send(channel.ClientConn)
}

func (c *connection) admit(semaphore chan struct{}) bool {
	// Count first: either retire sees this call, or this call sees the retirement.
	c.calls.Add(1)
	if c.isRetired() {
		c.release(semaphore)
		return false
	}
	return true
}

func (c *connection) release(semaphore chan struct{}) {
	<-semaphore
	c.leave()
}

// leave ends a call or a getter that c.calls counts.
func (c *connection) leave() {
	// Count again: another call may have been admitted just before the retirement.
	if c.calls.Add(-1) == 0 && c.isRetired() && c.calls.Load() == 0 {
		notify(c.drained)
	}
}

// withHeaders adds the token and the trace context. It drops metadata that the caller has meant for other services.
func (c *connection) withHeaders(ctx context.Context) context.Context {
	headers := metadata.MD{}
	if c.token != "" {
		headers.Set("authorization", "Bearer "+c.token)
	}
	if span := trace.SpanContextFromContext(ctx); span.IsValid() && !c.pool.config.DisableTracing {
		traced := traceOf(span)
		headers.Set("traceparent", traced.Parent)
		if traced.State != "" {
			headers.Set("tracestate", traced.State)
		}
	}
	return metadata.NewOutgoingContext(ctx, headers)
}

func traceOf(span trace.SpanContext) *wire.Trace {
	parent := "00-" + span.TraceID().String() + "-" + span.SpanID().String() + "-" + span.TraceFlags().String()
	return &wire.Trace{Parent: parent, State: span.TraceState().String()}
}

// invoke makes a unary call, which must have been admitted.
func (c *connection) invoke(
	ctx context.Context, deadline time.Time, channel *grpc.ClientConn, method string, in, out proto.Message,
) *Failure {
	ctx, cancel := context.WithDeadline(c.withHeaders(ctx), deadline)
	defer cancel()
	var node peer.Peer
	err := channel.Invoke(ctx, "/"+cachepb.Service+"/"+method, in, out, grpc.Peer(&node))
	if err == nil {
		return nil
	}
	failure := c.explain(err)
	isRefused := failure.Reason == "" && wasNotStarted(err)
	if failure.Reason == "" {
		if ctx.Err() != nil {
			failure = interrupted(ctx.Err())
		} else if isRefused && c.writeSlots.pauseExtras() {
			return tooManyWrites
		} else if failure.unavailable() {
			// The retry must not pick this connection, although its stream may not have failed yet.
			c.retire()
		}
	}
	// gRPC reports the peer of every call for which it has opened a stream.
	failure.Unsent = isRefused || node.Addr == nil
	return failure
}

// wasNotStarted reports whether a unary call was refused. gRPC retries such a call once. If that attempt ends before
// its request is written, gRPC returns io.EOF instead of a status.
func wasNotStarted(err error) bool {
	return errors.Is(err, io.EOF) || strings.HasSuffix(err.Error(), refusedStream)
}

// explain converts the error of a call or a stream on this connection.
func (c *connection) explain(err error) *Failure {
	failure := fromStatus(err)
	switch {
	case failure.Reason != "":
		return failure
	case c.pool.ctx.Err() != nil:
		return interrupted(ErrClosed)
	case c.ctx.Err() != nil:
		return unreachable(c.address, context.Cause(c.ctx).Error())
	case strings.Contains(failure.Message, "413 (Request Entity Too Large)"):
		// gRPC has the HTTP status only in its message.
		return &Failure{Code: codes.OutOfRange, Message: c.address + " refuses the request as too large: " + bodyLimitAdvice}
	case errors.Is(err, io.EOF):
		return unreachable(c.address, "the node closed the stream")
	}
	switch failure.Code {
	case codes.Unavailable, codes.Canceled, codes.Internal, codes.Unknown:
		// Broken connections, and streams that a proxy has reset.
		return unreachable(c.address, failure.Message)
	case codes.Unimplemented:
		failure.Message = c.address + " is not the data port of a node: " + err.Error()
	}
	return failure
}
