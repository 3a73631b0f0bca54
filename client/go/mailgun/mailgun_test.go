// Tests of the behavior that programs know from the original.

package mailgun_test

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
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

func TestAnotherProcessGetsTheKindOfTheError(t *testing.T) {
	for own, shared := range map[error]error{
		io.EOF: &groupcache.ErrRemoteCall{},
		&groupcache.ErrNotFound{Msg: "no such user"}: &groupcache.ErrNotFound{},
	} {
		synctest.Test(t, func(t *testing.T) {
			group, _ := newGroup(t, func(context.Context, string, groupcache.Sink) error {
				time.Sleep(time.Second)
				return own
			})
			go group.Get(t.Context(), "k", groupcache.StringSink(new(string)))
			synctest.Wait()
			groupcache.DeregisterGroup("g")
			other := groupcache.NewGroup("g", 1<<20, groupcache.GetterFunc(slowGetter))
			if err := other.Get(t.Context(), "k", groupcache.StringSink(new(string))); !errors.Is(err, shared) {
				t.Errorf("got %#v", err)
			}
		})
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
