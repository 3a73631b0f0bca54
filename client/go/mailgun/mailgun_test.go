// Tests of the behavior that programs know from the original.

package mailgun_test

import (
	"context"
	"errors"
	"io"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"groupcache.example/client/go/groupcachetest"
	groupcache "groupcache.example/client/go/mailgun"
)

// newGroup creates the group before the client, as the initializer of a variable does.
func newGroup(t *testing.T, getter groupcache.GetterFunc) (*groupcache.Group, *groupcachetest.Fake) {
	groupcache.NewGroup("g", 1<<20, getter)
	t.Cleanup(func() { groupcache.DeregisterGroup("g") })
	fake := groupcachetest.New(groupcachetest.Group{Name: "g", CallerLoads: true})
	t.Cleanup(fake.Close)
	groupcache.SetClient(fake.Client())
	return groupcache.GetGroup("g"), fake
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestEverySinkGetsTheValueAndNoneCanChangeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original := durationpb.New(7 * time.Second)
		const encoded = "\x08\x07"
		expire := time.Now().Add(time.Minute)
		group, _ := newGroup(t, func(_ context.Context, _ string, dest groupcache.Sink) error {
			return dest.SetProto(original, expire)
		})
		var noContext context.Context
		var data []byte
		must(t, group.Get(noContext, "k", groupcache.AllocatingByteSliceSink(&data)))
		clear(data)

		var text string
		var view groupcache.ByteView
		var message durationpb.Duration
		short := make([]byte, 1)
		long := make([]byte, 9)
		for _, sink := range []groupcache.Sink{
			groupcache.StringSink(&text), groupcache.ByteViewSink(&view), groupcache.ProtoSink(&message),
			groupcache.TruncatingByteSliceSink(&short), groupcache.TruncatingByteSliceSink(&long),
		} {
			must(t, group.Get(t.Context(), "k", sink))
		}
		if text != encoded || string(short) != encoded[:1] || string(long) != encoded || !proto.Equal(&message, original) {
			t.Errorf("got %q, %q, %q, %v", text, short, long, &message)
		}
		if !view.EqualString(encoded) || !view.Expire().Equal(expire) {
			t.Errorf("got %q until %v", view, view.Expire())
		}
		want := groupcache.Stats{Gets: 6, CacheHits: 5, Loads: 1, LoadsDeduped: 1, PeerLoads: 1, LocalLoads: 1}
		if group.Stats != want || group.CacheStats(groupcache.HotCache).Items != 1 {
			t.Errorf("got %+v, %+v", group.Stats, group.CacheStats(groupcache.HotCache))
		}
	})
}

func TestAValueLastsUntilItsExpiryOrAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		expire := time.Now().Add(10 * time.Second)
		group, fake := newGroup(t, func(_ context.Context, _ string, dest groupcache.Sink) error {
			return dest.SetString("loaded", expire)
		})
		expect := func(want string, loads int64) {
			t.Helper()
			var got string
			must(t, group.Get(t.Context(), "k", groupcache.StringSink(&got)))
			if got != want || group.Stats.LocalLoads.Get() != loads {
				t.Fatalf("got %q after %v loads", got, &group.Stats.LocalLoads)
			}
		}
		expect("loaded", 1)
		must(t, group.Set(t.Context(), "k", []byte("set"), time.Time{}, true))
		expect("set", 1)
		must(t, group.Remove(t.Context(), "k"))
		expect("loaded", 2)
		must(t, group.Set(t.Context(), "k", []byte("expired"), time.Now(), false))
		expect("loaded", 3)
		time.Sleep(10 * time.Second)
		expect("loaded", 4)
		expect("loaded", 5)
		fake.SetUnavailable(true)
		expect("loaded", 6)
	})
}

func TestAllCallersInTheProcessGetTheGettersOwnError(t *testing.T) {
	for _, own := range []error{io.EOF, &groupcache.ErrNotFound{Msg: "no such user"}} {
		synctest.Test(t, func(t *testing.T) {
			group, fake := newGroup(t, func(groupcache.Context, string, groupcache.Sink) error {
				time.Sleep(time.Second)
				return own
			})
			for _, outage := range []bool{false, true} {
				fake.SetUnavailable(outage)
				var callers sync.WaitGroup
				for range 20 {
					callers.Go(func() {
						if err := group.Get(t.Context(), "k", groupcache.StringSink(new(string))); err != own {
							t.Errorf("got %#v", err)
						}
					})
				}
				callers.Wait()
			}
		})
	}
}

// inAnotherProcess replaces the group with one that shares only the cluster.
func inAnotherProcess(getter groupcache.GetterFunc) *groupcache.Group {
	groupcache.DeregisterGroup("g")
	return groupcache.NewGroup("g", 1<<20, getter)
}

func failing(err error) groupcache.GetterFunc {
	return func(context.Context, string, groupcache.Sink) error {
		time.Sleep(time.Second)
		return err
	}
}

func get(ctx context.Context, group *groupcache.Group, key string) (string, error) {
	var value string
	err := group.Get(ctx, key, groupcache.StringSink(&value))
	return value, err
}

// expectAll makes concurrent Gets of the key "k".
func expectAll(t *testing.T, group *groupcache.Group, want string, wantErr error) {
	var callers sync.WaitGroup
	for range 20 {
		callers.Go(func() {
			if value, err := get(t.Context(), group, "k"); value != want || err != wantErr {
				t.Errorf("got %.20q, %#v", value, err)
			}
		})
	}
	callers.Wait()
}

func expectRuns(t *testing.T, group *groupcache.Group, want int64) {
	t.Helper()
	if runs := group.Stats.LocalLoads.Get() + group.Stats.LocalLoadErrs.Get(); runs != want {
		t.Errorf("the getter has run %d times, not %d", runs, want)
	}
}

func TestAfterTheErrorOfAnotherProcessTheOwnGetterRunsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, _ := newGroup(t, failing(io.EOF))
		go get(t.Context(), first, "k")
		synctest.Wait()
		second := inAnotherProcess(failing(io.ErrClosedPipe))
		expectAll(t, second, "", io.ErrClosedPipe)
		expectRuns(t, second, 1)

		go get(t.Context(), first, "k")
		synctest.Wait()
		third := inAnotherProcess(slowGetter)
		expectAll(t, third, "loaded", nil)
		expectAll(t, first, "loaded", nil)
		expectRuns(t, third, 1)
	})
}

func TestNotFoundInAnotherProcessIsAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, _ := newGroup(t, failing(&groupcache.ErrNotFound{Msg: "no such user"}))
		go get(t.Context(), first, "k")
		synctest.Wait()
		if _, err := get(t.Context(), inAnotherProcess(slowGetter), "k"); !errors.Is(err, &groupcache.ErrNotFound{}) {
			t.Errorf("got %#v", err)
		}
	})
}

// reading returns a getter that reads the source at once, and takes longer than the client's timeout.
func reading(source *atomic.Value) groupcache.GetterFunc {
	return func(ctx context.Context, _ string, dest groupcache.Sink) error {
		value := source.Load().(string)
		select {
		case <-time.After(12 * time.Second):
			return dest.SetString(value, time.Time{})
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func TestASlowGetterRunsOnceUnderTrafficAndIsCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var source atomic.Value
		source.Store("slow")
		group, _ := newGroup(t, reading(&source))
		start := time.Now()
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() { expectAll(t, group, "slow", nil) })
			time.Sleep(700 * time.Millisecond)
		}
		callers.Wait()
		expectRuns(t, group, 1)
		if time.Since(start) != 14*time.Second {
			t.Errorf("the last caller has returned after %v", time.Since(start))
		}
	})
}

func TestARemoveHoldsDuringASlowGetter(t *testing.T) {
	for _, delay := range []time.Duration{time.Second, 6 * time.Second, 11 * time.Second} {
		for _, hasWaiters := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				var source atomic.Value
				source.Store("old")
				group, _ := newGroup(t, reading(&source))
				var callers sync.WaitGroup
				callers.Go(func() { get(t.Context(), group, "k") })
				time.Sleep(delay)
				source.Store("new")
				must(t, group.Remove(t.Context(), "k"))
				if hasWaiters {
					expectAll(t, group, "new", nil)
				}
				callers.Wait()
				expectAll(t, group, "new", nil)
			})
		}
	}
}

func TestAWaiterTakesNoResultFromBeforeARemove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var source atomic.Value
		source.Store("old")
		group, _ := newGroup(t, reading(&source))
		go get(t.Context(), group, "k")
		time.Sleep(time.Second)
		source.Store("new")
		must(t, group.Remove(t.Context(), "k"))
		// While another process holds the load, the old getter is the only one that runs here.
		patient, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		go get(patient, inAnotherProcess(reading(&source)), "k")
		synctest.Wait()
		expectAll(t, group, "new", nil)
	})
}

func TestAWaiterRunsTheGetterIfItsCallerGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var source atomic.Value
		source.Store("slow")
		group, _ := newGroup(t, reading(&source))
		impatient, cancel := context.WithCancel(t.Context())
		go get(impatient, group, "k")
		synctest.Wait()
		time.AfterFunc(11*time.Second, cancel)
		expectAll(t, group, "slow", nil)
		expectRuns(t, group, 2)
	})
}

type request struct {
	context.Context
	user string
}

func TestTheGetterHasAContextOfTheProgramsOwnTypeUntilGetReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group, fake := newGroup(t, func(ctx context.Context, _ string, dest groupcache.Sink) error {
			time.Sleep(time.Second)
			return dest.SetString(ctx.(*request).user, time.Time{})
		})
		for key, outage := range map[string]bool{"a": false, "b": true} {
			fake.SetUnavailable(outage)
			if value, err := get(&request{t.Context(), "ada"}, group, key); value != "ada" {
				t.Errorf("got %q, %v", value, err)
			}
		}
		fake.SetUnavailable(false)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		get(&request{ctx, "ada"}, group, "c")
		expectRuns(t, group, 3)
	})
}

func TestKeysAndValuesBeyondTheLimitsAreServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		huge := strings.Repeat("x", 8<<20+1)
		group, _ := newGroup(t, func(_ context.Context, key string, dest groupcache.Sink) error {
			if key == "k" {
				return dest.SetString(huge, time.Time{})
			}
			return dest.SetString(key, time.Time{})
		})
		for key, want := range map[string]string{"k": huge, "": "", huge[:2000]: huge[:2000], huge[:1<<20]: huge[:1<<20]} {
			if value, err := get(t.Context(), group, key); value != want || err != nil {
				t.Errorf("got %d bytes, %v", len(value), err)
			}
		}
	})
}

func TestAFakeWithoutGroupsAcceptsAnyName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := groupcachetest.New()
		defer fake.Close()
		groupcache.SetClient(fake.Client())
		group := groupcache.NewGroup(t.Name(), 1<<20, groupcache.GetterFunc(slowGetter))
		defer groupcache.DeregisterGroup(t.Name())
		expectAll(t, group, "loaded", nil)
		expectAll(t, group, "loaded", nil)
		expectRuns(t, group, 1)
	})
}

func TestWithoutAClusterTheGetterRunsAndTheLogSaysSoOnce(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	synctest.Test(t, func(t *testing.T) {
		groupcache.Disconnect()
		var source atomic.Value
		source.Store("old")
		group := groupcache.NewGroup("g", 1<<20, reading(&source))
		defer groupcache.DeregisterGroup("g")
		expectAll(t, group, "old", nil)
		must(t, group.Set(t.Context(), "k", []byte("set"), time.Time{}, false))
		go get(t.Context(), group, "k")
		synctest.Wait()
		source.Store("new")
		must(t, group.Remove(t.Context(), "k"))
		time.Sleep(time.Second)
		expectAll(t, group, "new", nil)
		expectRuns(t, group, 3)
	})
	if strings.Count(logged.String(), "call Connect") != 1 {
		t.Errorf("the log has %q", logged.String())
	}
}

func slowGetter(_ context.Context, _ string, dest groupcache.Sink) error {
	time.Sleep(time.Second)
	return dest.SetString("loaded", time.Time{})
}

func TestTimeoutsAndOutagesAreVisible(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group, fake := newGroup(t, slowGetter)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := group.Get(ctx, "k", groupcache.StringSink(new(string))); !os.IsTimeout(err) {
			t.Errorf("got %#v", err)
		}
		fake.SetUnavailable(true)
		must(t, group.Get(t.Context(), "k", groupcache.StringSink(new(string))))
		if group.Stats.PeerErrors.Get() != 2 || group.Stats.PeerLoads.Get() != 0 {
			t.Errorf("got %v errors and %v loads", &group.Stats.PeerErrors, &group.Stats.PeerLoads)
		}
	})
}

func TestAValueThatCannotBeCachedLeavesNoOldOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group, _ := newGroup(t, slowGetter)
		must(t, group.Set(t.Context(), "k", []byte("old"), time.Time{}, false))
		must(t, group.Set(t.Context(), "k", make([]byte, 2<<20), time.Time{}, false))
		var got string
		must(t, group.Get(t.Context(), "k", groupcache.StringSink(&got)))
		if got != "loaded" {
			t.Errorf("got %q", got)
		}

		groupcache.DeregisterGroup("g")
		group = groupcache.NewGroup("g", 0, groupcache.GetterFunc(slowGetter))
		must(t, group.Set(t.Context(), "k", []byte("set"), time.Time{}, false))
		for range 2 {
			must(t, group.Get(t.Context(), "k", groupcache.StringSink(&got)))
		}
		if loads := group.Stats.LocalLoads.Get(); loads != 2 {
			t.Errorf("%d loads in a group of size 0", loads)
		}
	})
}
