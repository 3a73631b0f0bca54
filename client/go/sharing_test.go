// Tests of what concurrent reads share, with and without a cluster.

package groupcache_test

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	groupcache "groupcache.example/client/go"
)

type loadedBytes = groupcache.Loaded[[]byte]

func hang(ctx context.Context, _ string) (loadedBytes, error) {
	<-ctx.Done()
	return loadedBytes{}, ctx.Err()
}

func TestWaitersShareTheBytesAndOutlastThoseThatLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, group := nearGroup(t, 0)
		slow := func(ctx context.Context, key string) (loadedBytes, error) {
			time.Sleep(300 * time.Millisecond)
			return echo(ctx, key)
		}
		// Only Gets with similar timeouts share a call.
		impatient, cancel := context.WithTimeout(t.Context(), 4200*time.Millisecond)
		defer cancel()
		for range 10 {
			go group.GetOrLoad(impatient, "k", hang)
		}
		synctest.Wait()
		const callers = 400
		values := make(chan []byte, callers)
		for range callers {
			go func() {
				value, _ := group.GetOrLoad(t.Context(), "k", slow)
				values <- value
			}()
		}
		copies := make(map[*byte]bool)
		for range callers {
			value := <-values
			if string(value) != "k" {
				t.Fatalf("got %q", value)
			}
			copies[&value[0]] = true
		}
		if len(copies) > 10 {
			t.Errorf("%d copies of the value", len(copies))
		}
	})
}

func TestAGetAfterARemoveJoinsNoEarlierCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, group := nearGroup(t, 0)
		for range 20 {
			go group.GetOrLoad(t.Context(), "k", hang)
		}
		time.Sleep(time.Second)
		if err := group.Remove(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		mustLoad(t, group, "k")
		if time.Since(start) > 100*time.Millisecond {
			t.Errorf("it took %v", time.Since(start))
		}
	})
}

func TestFallbacksOfAKeyTakeTurnsAndReadTheSourceAfterTheirCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake, group := nearGroup(t, 0)
		fake.SetUnavailable(true)
		group = group.WithFallback()
		var version atomic.Int64
		var running sync.Map
		getter := func(_ context.Context, keys []string) (map[string]loadedBytes, error) {
			values := make(map[string]loadedBytes)
			for _, key := range keys {
				if _, busy := running.LoadOrStore(key, true); busy {
					t.Errorf("two loads of %s", key)
				}
				defer running.Delete(key)
				values[key] = loadedBytes{Value: strconv.AppendInt(nil, version.Load(), 10)}
			}
			time.Sleep(100 * time.Millisecond)
			return values, nil
		}
		var callers sync.WaitGroup
		for i := range 200 {
			version.Store(int64(i))
			callers.Go(func() {
				keys := []string{"all", strconv.Itoa(i % 2)}
				values, err := group.GetOrLoadMany(t.Context(), keys, getter)
				for _, key := range keys {
					if got, _ := strconv.Atoi(string(values[key])); err != nil || got < i {
						t.Errorf("got version %d after %d: %v", got, i, err)
					}
				}
			})
			time.Sleep(5 * time.Millisecond)
		}
		callers.Wait()
		if calls := group.Stats().GetterCalls; calls > 36 {
			t.Errorf("%d calls of the getter", calls)
		}
	})
}

func TestAFallbackThatIgnoresItsContextBlocksItsKeyOnlyForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake, group := nearGroup(t, 0)
		fake.SetUnavailable(true)
		group = group.WithFallback()
		group.GetOrLoad(t.Context(), "k", func(_ context.Context, key string) (loadedBytes, error) {
			return hang(t.Context(), key)
		})
		time.Sleep(time.Second)
		mustLoad(t, group, "k")
	})
}

func TestTwoBuildsReadTheirOwnTypesAndRarelyEvictEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake, old := nearGroup(t, 1<<20)
		mustLoad(t, old, "k")
		numbers := groupcache.NewGroup(fake.Client(), "g", groupcache.JSON[int]()).WithNearCache(1 << 20)
		texts := groupcache.NewGroup(fake.Client(), "g", groupcache.JSON[string]()).WithNearCache(1 << 20)
		if _, err := numbers.Get(t.Context(), "k"); !errors.Is(err, groupcache.ErrCodec) {
			t.Errorf("without a getter: %v", err)
		}
		loadNumber := func(context.Context, string) (groupcache.Loaded[int], error) {
			return groupcache.Loaded[int]{Value: 7}, nil
		}
		loadTexts := func(context.Context, []string) (map[string]groupcache.Loaded[string], error) {
			return map[string]groupcache.Loaded[string]{"k": {Value: "seven"}}, nil
		}
		for second := range 60 {
			if got, err := numbers.GetOrLoad(t.Context(), "k", loadNumber); got != 7 {
				t.Fatal(got, err)
			}
			time.Sleep(time.Second)
			if second >= 40 {
				continue // The other build has stopped.
			}
			if got, err := texts.GetOrLoadMany(t.Context(), []string{"k"}, loadTexts); got["k"] != "seven" {
				t.Fatal(got, err)
			}
		}
		if got, err := numbers.Get(t.Context(), "k"); got != 7 {
			t.Errorf("the remaining build's value is not cached: %v", err)
		}
		replaced := numbers.Stats().GetterCalls - numbers.Stats().Fallbacks + texts.Stats().GetterCalls - texts.Stats().Fallbacks
		if replaced > 6 {
			t.Errorf("the value was replaced %d times in a minute", replaced)
		}
	})
}

func TestWaitersRunTheirOwnGettersIfJSONWouldChangeTheValue(t *testing.T) {
	for _, outage := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			fake, _ := nearGroup(t, 0)
			fake.SetUnavailable(outage)
			group := groupcache.NewGroup(fake.Client(), "g", groupcache.JSON[any]()).WithFallback()
			getter := func(context.Context, string) (groupcache.Loaded[any], error) {
				time.Sleep(time.Second)
				return groupcache.Loaded[any]{Value: 7}, nil
			}
			var callers sync.WaitGroup
			for range 20 {
				callers.Go(func() {
					if value, err := group.GetOrLoad(t.Context(), "k", getter); value != 7 {
						t.Errorf("got %#v, %v", value, err)
					}
				})
			}
			callers.Wait()
		})
	}
}

func TestAGetterThatOutlivesItsCallIsNotAffectedByLaterCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake, group := nearGroup(t, 0)
		fake.SetUnavailable(true)
		group = group.WithFallback()
		proceed := make(chan struct{})
		getter := func(ctx context.Context, key string) (loadedBytes, error) {
			<-proceed
			return echo(ctx, key)
		}
		var callers sync.WaitGroup
		join := func(ctx context.Context) {
			callers.Go(func() {
				if value, err := group.GetOrLoad(ctx, "k", getter); ctx.Err() == nil && string(value) != "k" {
					t.Errorf("got %q, %v", value, err)
				}
			})
			time.Sleep(time.Second)
		}
		// The last two share a load, which the one with the most time runs.
		runner, cancel := context.WithTimeout(t.Context(), time.Hour)
		join(t.Context())
		join(t.Context())
		join(runner)
		proceed <- struct{}{}
		synctest.Wait()
		cancel()
		synctest.Wait()
		mustLoad(t, group, "other")
		close(proceed)
		callers.Wait()
		if calls := group.Stats().GetterCalls; calls != 3 {
			t.Errorf("%d calls of the getter", calls)
		}
	})
}
