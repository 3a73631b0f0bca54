// Tests of getters and near caches that need no node.

package groupcache_test

import (
	"context"
	"errors"
	"net"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/groupcachetest"
)

func echo(_ context.Context, key string) (groupcache.Loaded[[]byte], error) {
	return groupcache.Loaded[[]byte]{Value: []byte(key), TTL: time.Minute}, nil
}

func nearGroup(t testing.TB, maxBytes int64) (*groupcachetest.Fake, *groupcache.Group[[]byte]) {
	fake := groupcachetest.New(groupcachetest.Group{Name: "g", CallerLoads: true})
	t.Cleanup(fake.Close)
	return fake, groupcache.NewGroup(fake.Client(), "g", groupcache.Bytes()).WithNearCache(maxBytes)
}

func mustLoad(t testing.TB, group *groupcache.Group[[]byte], key string) {
	if value, err := group.GetOrLoad(context.Background(), key, echo); err != nil || string(value) != key {
		t.Fatalf("got %q, %v", value, err)
	}
}

func TestANearHitOfBytesAllocatesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, group := nearGroup(t, 1<<20)
		if allocations := testing.AllocsPerRun(1000, func() { mustLoad(t, group, "k") }); allocations > 0 {
			t.Errorf("%v allocations", allocations)
		}
	})
}

func TestHeartbeatsKeepACopyInUseUntilItsTTLOrClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake, group := nearGroup(t, 1<<20)
		mustLoad(t, group, "k")
		// A lease that is not used is not renewed (C10).
		for range 58 {
			time.Sleep(time.Second)
			mustLoad(t, group, "k")
		}
		time.Sleep(time.Second)
		entry, err := group.GetOrLoadEntry(t.Context(), "k", echo)
		if err != nil || !entry.Near || entry.Age != 59*time.Second || time.Until(entry.Expires) != time.Second {
			t.Errorf("got %+v, %v", entry, err)
		}
		time.Sleep(time.Second)
		mustLoad(t, group, "k")
		if stats := group.Stats(); stats != (groupcache.GroupStats{Gets: 61, Hits: 59, Loads: 2, NearHits: 59, GetterCalls: 2}) {
			t.Errorf("got %+v", stats)
		}
		start := time.Now()
		fake.Client().Close()
		if _, err := group.Get(t.Context(), "k"); !errors.Is(err, groupcache.ErrClosed) || time.Since(start) > 0 {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
	})
}

func TestCloseCancelsAGetterWithoutWaitingForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake, group := nearGroup(t, 0)
		_, err := group.GetOrLoad(t.Context(), "k", func(ctx context.Context, key string) (groupcache.Loaded[[]byte], error) {
			fake.Client().Close()
			if ctx.Err() == nil {
				t.Error("the getter was not canceled")
			}
			return echo(ctx, key)
		})
		if !errors.Is(err, groupcache.ErrClosed) {
			t.Error(err)
		}
		synctest.Wait()
	})
}

func TestAFallbackLeavesTheGetterTimeToRun(t *testing.T) {
	hang := func(ctx context.Context, _, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for _, dial := range []func(context.Context, string, string) (net.Conn, error){refuse, hang} {
		synctest.Test(t, func(t *testing.T) {
			client, err := groupcache.New(groupcache.Config{Address: "::1", DialContext: dial})
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			group := groupcache.NewGroup(client, "g", groupcache.Bytes())
			expect := func(timeout, wait time.Duration) {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				start := time.Now()
				value, err := group.WithFallback().GetOrLoad(ctx, "k", echo)
				if string(value) != "k" || time.Since(start) != wait {
					t.Errorf("got %q, %v after %v, not %v", value, err, time.Since(start), wait)
				}
			}
			expect(200*time.Millisecond, 100*time.Millisecond)
			expect(time.Minute, 400*time.Millisecond)
			expect(time.Minute, 0)
			if _, err := group.GetOrLoad(t.Context(), "k", echo); !errors.Is(err, groupcache.ErrUnavailable) {
				t.Errorf("without the option: %v", err)
			}
		})
	}
}

func TestASlowLoadIsNotAnOutage(t *testing.T) {
	for _, nearBytes := range []int64{0, 1 << 20} {
		synctest.Test(t, func(t *testing.T) {
			_, group := nearGroup(t, nearBytes)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			slow := func(ctx context.Context, key string) (loadedBytes, error) {
				time.Sleep(990 * time.Millisecond)
				return echo(ctx, key)
			}
			if entry, err := group.WithFallback().GetOrLoadEntry(ctx, "k", slow); err != nil || entry.Fallback {
				t.Errorf("got %+v, %v", entry, err)
			}
		})
	}
}

func TestAFallbackDoesNotWaitForAHungGetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake, group := nearGroup(t, 1<<20)
		fake.SetUnavailable(true)
		release := make(chan struct{})
		defer close(release)
		_, err := group.WithFallback().GetOrLoad(t.Context(), "k", func(ctx context.Context, key string) (groupcache.Loaded[[]byte], error) {
			select {
			case <-release:
			case <-time.After(time.Minute):
			}
			return echo(ctx, key)
		})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}

func TestAFallbackReportsEachKeyAndHidesNoMistake(t *testing.T) {
	fake, group := nearGroup(t, 1<<20)
	misspelled := groupcache.NewGroup(fake.Client(), "h", groupcache.Bytes()).WithFallback()
	if _, err := misspelled.GetOrLoad(t.Context(), "k", echo); !errors.Is(err, groupcache.ErrUnknownGroup) {
		t.Error(err)
	}
	fake.SetUnavailable(true)
	group = group.WithFallback()
	errBroken := errors.New("broken")
	load := func(context.Context, []string) (map[string]groupcache.Loaded[[]byte], error) {
		return map[string]groupcache.Loaded[[]byte]{"a": {}}, groupcache.KeyErrors{"b": errBroken, "c": groupcache.ErrNotFound}
	}
	for range 2 {
		values, err := group.GetOrLoadMany(t.Context(), []string{"a", "b", "c"}, load)
		if len(values) != 1 || !errors.Is(err, errBroken) || !errors.Is(err, groupcache.ErrLoader) {
			t.Errorf("got %v, %v", values, err)
		}
	}
	want := groupcache.GroupStats{Gets: 6, Loads: 2, NotFound: 2, GetErrors: 2, GetterCalls: 2, Fallbacks: 6}
	if stats := group.Stats(); stats != want {
		t.Errorf("got %+v", stats)
	}
}

// BenchmarkNearHit reads from a cache that is nearly full, so its eviction policy records the reads.
func BenchmarkNearHit(b *testing.B) {
	_, group := nearGroup(b, 1<<20)
	keys := make([]string, 3000)
	for i := range keys {
		keys[i] = strconv.Itoa(i)
		mustLoad(b, group, keys[i])
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		mustLoad(b, group, keys[i%len(keys)])
	}
}
