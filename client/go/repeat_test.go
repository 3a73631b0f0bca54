// The timing and the limits of repeated removals, against simulated nodes in virtual time.

package groupcache_test

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/testlink"
)

var errBusy = status.Error(codes.ResourceExhausted, "busy")

// repeatTest is a client of one node, which records its writes.
type repeatTest struct {
	*testing.T
	node   *simulatedNode
	link   testlink.Link
	client *groupcache.Client
	group  *groupcache.Group[string]
	// A write with this context fails without being sent.
	canceled context.Context
	// The node answers each write with the error of onWrite, or else with result.
	result  *cachepb.AttemptResult
	onWrite func(ctx context.Context, method string) error

	mu     sync.Mutex
	writes []time.Time
	log    strings.Builder
}

func runRepeatTest(t *testing.T, test func(*repeatTest)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		r := &repeatTest{T: t, node: simulatedNodes("")[0], canceled: ctx}
		r.node.owners.StreamsWrites = false
		r.node.answerUnary = r.answer
		r.onWrite = func(context.Context, string) error { return nil }
		test(r)
	})
}

func (r *repeatTest) connect(config groupcache.Config) {
	config.Logger = slog.New(slog.NewTextHandler(&r.log, nil))
	r.client = connectOver(r.T, &r.link, config, r.node)
	r.group = groupcache.NewGroup(r.client, "g", groupcache.String())
}

func (r *repeatTest) answer(ctx context.Context, method string) (*cachepb.AttemptResult, error) {
	if method == "Check" {
		return nil, nil
	}
	r.mu.Lock()
	r.writes = append(r.writes, time.Now())
	r.mu.Unlock()
	return r.result, r.onWrite(ctx, method)
}

// expect lets time pass, and checks the statistics.
func (r *repeatTest) expect(after time.Duration, pending int, lost uint64) {
	r.Helper()
	time.Sleep(after)
	synctest.Wait()
	if stats := r.client.Stats(); stats.PendingRemovals != pending || stats.LostRemovals != lost {
		r.Fatalf("%d are pending and %d lost, want %d and %d", stats.PendingRemovals, stats.LostRemovals, pending, lost)
	}
}

func (r *repeatTest) expectWrites(want int) {
	r.Helper()
	if len(r.writes) != want {
		r.Errorf("the node has got %d writes, want %d", len(r.writes), want)
	}
}

func (r *repeatTest) expectWarnings(want int) {
	r.Helper()
	if strings.Count(r.log.String(), "removals are lost") != want {
		r.Errorf("want %d warnings in:\n%s", want, r.log.String())
	}
}

func numbers(count int) []string {
	names := make([]string, count)
	for i := range names {
		names[i] = strconv.Itoa(i)
	}
	return names
}

func TestRemovalsAreRepeatedSoonAfterALongCut(t *testing.T) {
	for _, silent := range []bool{false, true} {
		for _, cut := range []time.Duration{15 * time.Second, 2 * time.Minute} {
			runRepeatTest(t, func(r *repeatTest) {
				r.link.Silent = silent
				r.connect(groupcache.Config{})
				r.link.Cut()
				restored := time.Now().Add(cut)
				for _, key := range numbers(20) {
					if err := r.group.Remove(r.Context(), key); !errors.Is(err, groupcache.ErrUnavailable) {
						r.Fatalf("got %v", err)
					}
				}
				r.expect(time.Until(restored), 20, 0)
				r.link.Restore()
				r.expect(5*time.Second, 0, 0)
				r.expectWrites(20)
			})
		}
	}
}

func TestRepeatsBackOffUntilTheClientReconnects(t *testing.T) {
	runRepeatTest(t, func(r *repeatTest) {
		r.onWrite = func(context.Context, string) error { return errBusy }
		r.connect(groupcache.Config{})
		previous := time.Now()
		r.group.RemoveMany(r.canceled, numbers(5))
		r.expect(time.Minute, 5, 0)
		backoff := 100 * time.Millisecond
		for _, sent := range r.writes {
			if pause := sent.Sub(previous); pause < backoff/2 || pause > backoff {
				r.Fatalf("a pause of %v, with a backoff of %v", pause, backoff)
			}
			previous = sent
			backoff = min(2*backoff, 2*time.Second)
		}
		r.link.Cut()
		r.expect(10*time.Second, 5, 0)
		before := len(r.writes)
		r.link.Restore()
		r.expect(2*time.Second, 5, 0)
		if repeats := len(r.writes) - before; repeats < 4 {
			r.Errorf("%d repeats after the cut", repeats)
		}
	})
}

func TestARemovalThatKeepsFailingDoesNotBlockTheOthers(t *testing.T) {
	runRepeatTest(t, func(r *repeatTest) {
		r.onWrite = func(_ context.Context, method string) error {
			if method == "Flush" {
				return status.Error(codes.PermissionDenied, "a proxy does not allow this method yet")
			}
			return nil
		}
		r.connect(groupcache.Config{})
		r.group.Flush(r.canceled)
		r.group.RemoveMany(r.canceled, numbers(5))
		r.expect(time.Second, 1, 0)
	})
}

func TestRepeatsAreSentOneAtATimeAndAgainAfterAnotherFailure(t *testing.T) {
	runRepeatTest(t, func(r *repeatTest) {
		r.onWrite = func(context.Context, string) error {
			time.Sleep(time.Second)
			return nil
		}
		r.connect(groupcache.Config{})
		r.group.RemoveMany(r.canceled, []string{"a", "b", "b"})
		r.expect(500*time.Millisecond, 2, 0)
		r.expectWrites(1)
		r.group.Remove(r.canceled, "a")
		r.expect(time.Minute, 0, 0)
		r.expectWrites(3)
	})
}

func TestOnlyANodeThatKnowsItsGroupsCanRefuseARepeat(t *testing.T) {
	for _, test := range []struct {
		node    string
		process uint64
		pending int
	}{{"cache-0", 0, 0}, {"", 0, 1}, {"cache-0", 7, 1}} {
		runRepeatTest(t, func(r *repeatTest) {
			r.node.owners.Node = test.node
			r.result = &cachepb.AttemptResult{
				Outcome: cachepb.AttemptOutcome_ATTEMPT_OUTCOME_UNKNOWN, Time: &cachepb.NodeTime{Process: test.process},
			}
			r.connect(groupcache.Config{})
			r.group.Flush(r.canceled)
			r.expect(time.Second, test.pending, 0)
		})
	}
}

func TestRepeatsCanBeDisabled(t *testing.T) {
	runRepeatTest(t, func(r *repeatTest) {
		r.connect(groupcache.Config{DisableRepeatedRemovals: true})
		r.group.Remove(r.canceled, "a")
		r.expect(time.Minute, 0, 0)
		r.expectWrites(0)
	})
}

func TestRemovalsBeyondTheLimitsAreCountedAndLoggedOnce(t *testing.T) {
	runRepeatTest(t, func(r *repeatTest) {
		r.connect(groupcache.Config{})
		r.link.Cut()
		r.group.RemoveMany(r.Context(), numbers(20_000))
		r.group.Set(r.Context(), "a", "v")
		r.expect(0, 10_000, 10_001)
		r.group.RemoveTags(r.Context(), numbers(600)...)
		r.group.RemovePrefixes(r.Context(), numbers(600)...)
		r.expect(time.Minute, 11_000, 10_201)
		for _, name := range numbers(1_001) {
			groupcache.NewGroup(r.client, name, groupcache.String()).Flush(r.Context())
		}
		r.expect(0, 12_000, 10_202)
		r.expectWarnings(1)
	})
}

func TestALossIsLoggedAgainAfterTheListHasDrained(t *testing.T) {
	runRepeatTest(t, func(r *repeatTest) {
		var others atomic.Int64
		r.onWrite = func(_ context.Context, method string) error {
			if method != "RemoveMatching" {
				others.Add(1)
			}
			return nil
		}
		r.connect(groupcache.Config{})
		r.group.RemoveTags(r.canceled, numbers(1_002)...)
		r.expect(time.Second, 0, 2)
		r.link.Cut()
		r.group.RemoveTags(r.canceled, numbers(1_002)...)
		r.expect(0, 1_000, 4)
		r.expectWarnings(2)
		if others.Load() > 0 {
			r.Error("the client has flushed")
		}
	})
}

func TestCloseDeliversWhatIsPending(t *testing.T) {
	runRepeatTest(t, func(r *repeatTest) {
		r.connect(groupcache.Config{})
		r.link.Cut()
		r.group.RemoveMany(r.Context(), numbers(20))
		r.expect(time.Minute, 20, 0)
		r.link.Restore()
		r.client.Close()
		r.expect(0, 0, 0)
		r.expectWrites(20)
		r.expectWarnings(0)
	})
}

func TestCloseGivesUpWithinTheWriteTimeout(t *testing.T) {
	for _, fault := range []string{"closed link", "silent link", "no answer"} {
		runRepeatTest(t, func(r *repeatTest) {
			r.link.Silent = fault == "silent link"
			r.onWrite = func(ctx context.Context, _ string) error {
				<-ctx.Done()
				return ctx.Err()
			}
			r.connect(groupcache.Config{})
			if fault != "no answer" {
				r.link.Cut()
			}
			r.group.RemoveMany(r.canceled, numbers(20))
			r.expect(time.Second, 20, 0)
			start := time.Now()
			r.client.Close()
			if took := time.Since(start); took > 10*time.Second {
				r.Errorf("%s: Close took %v", fault, took)
			}
			r.expect(0, 0, 20)
			r.group.Remove(r.Context(), "after Close")
			r.expect(0, 0, 21)
			r.expectWarnings(1)
		})
	}
}
