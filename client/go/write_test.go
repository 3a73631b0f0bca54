// Writes on streams, against simulated nodes in virtual time.

package groupcache_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/internal/cachepb"
)

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openStream makes the client open a stream to the owner of the key "a", and resets that node's count of unary writes.
func openStream(t *testing.T, group *groupcache.Group[string], owner *simulatedNode) {
	succeeds(t, group.Remove(t.Context(), "a"))
	succeeds(t, group.Remove(t.Context(), "a"))
	synctest.Wait()
	owner.unary.Store(0)
}

func streamingTo(
	t *testing.T, answer func(*cachepb.StreamRequest) (*cachepb.StreamResponse, error),
) (*groupcache.Group[string], *simulatedNode) {
	node := simulatedNodes("")[0]
	node.answer = answer
	// Repeats would add to the counts of writes.
	group := connectTo(t, groupcache.Config{DisableRepeatedRemovals: true}, node)
	openStream(t, group, node)
	return group, node
}

func expectWrites(t *testing.T, node *simulatedNode, streamed, unary int64) {
	t.Helper()
	if node.streamed.Load() != streamed || node.unary.Load() != unary {
		t.Errorf("%d writes were streamed, and %d unary", node.streamed.Load(), node.unary.Load())
	}
}

func neverAnswer(*cachepb.StreamRequest) (*cachepb.StreamResponse, error) {
	return nil, nil
}

func TestSmallUntracedWritesShareAStreamToTheOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := simulatedNodes("west", "east", "east")
		group := connectTo(t, groupcache.Config{Zone: "east"}, nodes...)
		openStream(t, group, nodes[0])
		for range 10 {
			succeeds(t, group.Set(t.Context(), "a", "small"))
			succeeds(t, group.Remove(t.Context(), "a"))
			succeeds(t, group.RemoveMany(t.Context(), []string{"a"}))
		}
		expectWrites(t, nodes[0], 30, 0)
		span := trace.SpanContext{}.WithTraceFlags(trace.FlagsSampled)
		succeeds(t, group.Remove(trace.ContextWithSpanContext(t.Context(), span), "a"))
		succeeds(t, group.Set(t.Context(), "a", strings.Repeat("x", 5000)))
		expectWrites(t, nodes[0], 30, 2)
	})
}

func TestWritesStayUnaryIfStreamsAreNotAnnouncedOrAreRefused(t *testing.T) {
	for announced, streams := range map[bool]int64{false: 0, true: 1} {
		synctest.Test(t, func(t *testing.T) {
			node := simulatedNodes("")[0]
			node.owners.StreamsWrites = announced
			node.refusal = status.Error(codes.PermissionDenied, "the mesh does not allow this method")
			group := connectTo(t, groupcache.Config{}, node)
			for range 5 {
				openStream(t, group, node)
			}
			if node.streams.Load() != streams {
				t.Errorf("%d streams, want %d", node.streams.Load(), streams)
			}
		})
	}
}

func TestAStreamEndsWithinTheLimitsOfProxies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group, node := streamingTo(t, applied)
		for range 400 {
			succeeds(t, group.Set(t.Context(), "a", strings.Repeat("x", 4000)))
			time.Sleep(time.Millisecond)
		}
		for range 100 {
			succeeds(t, group.Remove(t.Context(), "a"))
			time.Sleep(100 * time.Millisecond)
		}
		expectWrites(t, node, 500, 0)
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if node.openStreams.Load() > 0 || node.largestStream >= 1<<20 {
			t.Errorf("%d streams are open, and the largest had %d bytes", node.openStreams.Load(), node.largestStream)
		}
	})
}

func TestUnansweredWritesFillAStreamEvenIfTheyAreCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group, node := streamingTo(t, neverAnswer)
		ctx, cancel := context.WithCancel(t.Context())
		for range 210 {
			go group.Remove(ctx, "held")
		}
		synctest.Wait()
		cancel()
		synctest.Wait()
		succeeds(t, group.Remove(t.Context(), "other"))
		expectWrites(t, node, 200, 11)
	})
}

func TestTheWriteAfterACanceledOneWaitsForItsExpiryAndAvoidsTheSilentStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group, node := streamingTo(t, neverAnswer)
		start := time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		err := group.Set(ctx, "a", "old")
		if !errors.Is(err, context.Canceled) || !errors.Is(err, groupcache.ErrOutcomeUnknown) {
			t.Errorf("got %v", err)
		}
		succeeds(t, group.Set(t.Context(), "a", "new"))
		if waited := time.Since(start); waited != time.Second {
			t.Errorf("it has waited %v", waited)
		}
		expectWrites(t, node, 1, 1)
	})
}

func TestAnUnansweredWriteMayHaveBeenAppliedUnlessTheNodeEndsItsStreamInOrder(t *testing.T) {
	for end, inDoubt := range map[error]bool{
		status.Error(codes.Unavailable, "this connection is closing: open another stream"): false,
		status.Error(codes.Unavailable, "the proxy has lost its upstream"):                 true,
		status.Error(codes.OutOfRange, "the request body is too large"):                    true,
	} {
		synctest.Test(t, func(t *testing.T) {
			group, node := streamingTo(t, func(*cachepb.StreamRequest) (*cachepb.StreamResponse, error) { return nil, end })
			start := time.Now()
			succeeds(t, group.Set(t.Context(), "a", "v"))
			expectWrites(t, node, 1, 1)
			if (node.doubtfulSets.Load() == 1) != inDoubt || (time.Since(start) >= time.Second) != inDoubt {
				t.Errorf("%v: %d Sets in doubt, after %v", end, node.doubtfulSets.Load(), time.Since(start))
			}
		})
	}
}

func TestWritesStayUnaryAfterAProxyHasResetTheirStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group, node := streamingTo(t, func(*cachepb.StreamRequest) (*cachepb.StreamResponse, error) {
			return nil, status.Error(codes.Internal, "reset")
		})
		for range 10 {
			succeeds(t, group.Remove(t.Context(), "a"))
			synctest.Wait()
		}
		expectWrites(t, node, 1, 10)
	})
}

func TestAPartialFailureOnAStreamNamesItsNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		partial := &cachepb.StreamResponse_Failure{Failure: &cachepb.Failure{
			Code: int32(codes.Unavailable), Reason: cachepb.ReasonPartial,
			Partial: &cachepb.PartialDetail{Failures: []*cachepb.NodeFailure{{Node: "cache-7"}}},
		}}
		group, _ := streamingTo(t, func(request *cachepb.StreamRequest) (*cachepb.StreamResponse, error) {
			return &cachepb.StreamResponse{Id: request.Id, Answer: partial}, nil
		})
		err := group.Remove(t.Context(), "a")
		details, _ := errors.AsType[*groupcache.Error](err)
		if !errors.Is(err, groupcache.ErrPartial) || !slices.Equal(details.Nodes, []string{"cache-7"}) {
			t.Errorf("got %#v", err)
		}
	})
}
