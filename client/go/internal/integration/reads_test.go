// Routing, batching and tracing of reads.

//go:build linux

package integration

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"

	groupcache "groupcache.example/client/go"
)

var traceID = trace.TraceID{0xab, 15: 1}

func sampled(ctx context.Context) context.Context {
	state, _ := trace.ParseTraceState("shop=1")
	return trace.ContextWithSpanContext(ctx, trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: traceID, SpanID: trace.SpanID{1}, TraceFlags: trace.FlagsSampled, TraceState: state,
	}))
}

func TestReads(t *testing.T) {
	c := startCluster(t, 3, "")
	run := func(name string, test func(*testing.T, *cluster, *groupcache.Client)) {
		client := c.connect(groupcache.Config{})
		defer client.Close()
		t.Run(name, func(t *testing.T) { test(t, c, client) })
	}
	run("go to the owner", testRouting)
	run("share messages and get their own values", testBatching)
	run("that wait for a load hold up nothing", testSlowLoads)
	run("carry the trace context to the loader", testTracing)
	run("report the answer of the source", testSourceAnswers)
}

func testRouting(t *testing.T, _ *cluster, client *groupcache.Client) {
	users := usersOf(client)
	for _, key := range numbered("one", 60) {
		call(users.Get(t.Context(), key)).returns(t, key+"#1")
	}
	call(users.GetMany(t.Context(), numbered("many", 60))).succeeds(t)
	equal(t, users.Stats(), groupcache.GroupStats{Gets: 120, Loads: 120})
}

func testBatching(t *testing.T, _ *cluster, client *groupcache.Client) {
	users := usersOf(client)
	keys := numbered("batched", 64)
	call(users.GetMany(t.Context(), keys)).succeeds(t)
	var callers sync.WaitGroup
	for _, key := range keys {
		callers.Go(func() {
			for range 30 {
				// A cancellation races with the answer, and the call is then reused.
				ctx, cancel := context.WithTimeout(t.Context(), rand.N(10*time.Millisecond))
				value, err := users.Get(ctx, key)
				if !strings.HasPrefix(value, key+"#") && !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("%s: got %q, %v", key, value, err)
				}
				cancel()
				if value, err := users.Get(t.Context(), key); !strings.HasPrefix(value, key+"#") {
					t.Errorf("%s: got %q, %v", key, value, err)
				}
			}
		})
	}
	callers.Wait()
	if batches := client.Stats().Batches; batches >= users.Stats().Hits*3/4 {
		t.Errorf("%d messages for %+v", batches, users.Stats())
	}
}

func testSlowLoads(t *testing.T, c *cluster, _ *groupcache.Client) {
	users := usersOf(c.newClient(groupcache.Config{Address: c.nodes[0].ip + ":" + c.port}))
	call(users.Get(t.Context(), "fast")).succeeds(t)
	release := c.source.hold("slow")
	var started atomic.Int32
	var gets []<-chan outcome[string]
	// Sampled Gets could fill the connection.
	for range 600 {
		gets = append(gets, inBackground(func() (string, error) {
			started.Add(1)
			// Unlike Gets, these do not share calls.
			values, err := users.GetMany(sampled(t.Context()), []string{"slow"})
			return values["slow"], err
		}))
	}
	waitFor(t, "the Gets", func() bool { return started.Load() == 600 && c.source.loadsOf("slow") > 0 })
	ok(t, users.Set(t.Context(), "fast", "new"))
	call(users.Get(t.Context(), "fast")).returns(t, "new")
	equal(t, users.Stats().Gets, 2)
	release()
	for _, get := range gets {
		(<-get).returns(t, "slow#1")
	}
}

func testTracing(t *testing.T, c *cluster, client *groupcache.Client) {
	ctx := sampled(t.Context())
	call(usersOf(client).Get(ctx, "traced")).succeeds(t)
	call(usersOf(client).GetMany(ctx, []string{"listed"})).succeeds(t)
	call(usersOf(client).WithNearCache(nearBytes).Get(ctx, "streamed")).succeeds(t)
	for _, key := range []string{"traced", "listed", "streamed"} {
		equal(t, strings.HasPrefix(c.source.header(key, "traceparent"), "00-"+traceID.String()), true)
		equal(t, c.source.header(key, "tracestate"), "shop=1")
	}
	call(usersOf(c.newClient(groupcache.Config{DisableTracing: true})).Get(ctx, "untraced")).succeeds(t)
	equal(t, c.source.header("untraced", "traceparent"), "")
}

func testSourceAnswers(t *testing.T, _ *cluster, client *groupcache.Client) {
	answer := func(ctx context.Context, key string) *groupcache.Error {
		_, err := usersOf(client).Get(ctx, key)
		is(t, err, groupcache.ErrLoader)
		equal(t, errors.Is(err, groupcache.ErrUnavailable), false)
		details, _ := errors.AsType[*groupcache.Error](err)
		return details
	}
	contexts := []context.Context{t.Context(), sampled(t.Context())}
	for _, ctx := range contexts {
		moved := answer(ctx, "moved")
		equal(t, moved.AboutKey, true)
		equal(t, moved.HTTPStatus, http.StatusFound)
		equal(t, strings.HasSuffix(moved.Location, "/elsewhere"), true)
	}
	for _, ctx := range contexts {
		equal(t, answer(ctx, "busy").RetryAfter > 0, true)
	}
	equal(t, client.Stats().Retries, 0)
}

// BenchmarkGet measures hits of 64 callers on three nodes.
func BenchmarkGet(b *testing.B) {
	client := startCluster(b, 3, "").connect(groupcache.Config{})
	users := groupcache.NewGroup(client, "users", groupcache.Bytes())
	keys := numbered("user", 300)
	call(users.GetMany(b.Context(), keys)).succeeds(b)
	b.SetParallelism(max(64/runtime.GOMAXPROCS(0), 1))
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := users.Get(context.Background(), keys[rand.N(len(keys))]); err != nil {
				b.Error(err)
			}
		}
	})
	b.ReportMetric(float64(b.N)/float64(client.Stats().Batches), "gets/batch")
}
