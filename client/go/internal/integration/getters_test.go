// GetOrLoad: the contract that the fake shares, and what only nodes do.

//go:build linux

package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	groupcache "groupcache.example/client/go"
)

type loaded = groupcache.Loaded[string]

var errDatabase = errors.New("the database is down")

func (s *source) getter(ctx context.Context, key string) (loaded, error) {
	value, err := s.load(ctx, key)
	return loaded{Value: string(value.Data), Tags: value.Tags}, err
}

func returning(value loaded, err error) groupcache.Getter[string] {
	return func(context.Context, string) (loaded, error) { return value, err }
}

// join starts a GetOrLoad, and waits until it has been sent.
func (b backend) join(t *testing.T, ctx context.Context, key string, getter groupcache.Getter[string]) <-chan outcome[string] {
	batches := b.client.Stats().Batches
	get := inBackground(func() (string, error) { return b.rows.GetOrLoad(ctx, key, getter) })
	waitFor(t, "the call to be sent", func() bool { return b.client.Stats().Batches > batches })
	return get
}

func testGetterResults(t *testing.T, ctx context.Context, b backend) {
	call(b.rows.Get(ctx, "row")).fails(t, groupcache.ErrNotFound)
	row := loaded{Value: "v", TTL: 10 * time.Minute, ContentType: "text/csv", SourceVersion: 7}
	call(b.rows.GetOrLoad(sampled(ctx), "row", returning(row, nil))).returns(t, "v")
	entry := call(b.rows.GetOrLoadEntry(ctx, "row", returning(loaded{}, errDatabase))).succeeds(t)
	equal(t, []any{entry.Value, entry.ContentType, entry.SourceVersion}, []any{"v", "text/csv", uint64(7)})
	equal(t, time.Until(entry.Expires).Round(10*time.Minute), 10*time.Minute)

	call(b.rows.GetOrLoad(ctx, "empty\xff", returning(loaded{}, nil))).returns(t, "")
	call(b.rows.GetOrLoad(ctx, "missing-row", b.source.getter)).fails(t, groupcache.ErrNotFound)
	for key, uncached := range map[string]loaded{
		"negative TTL": {Value: "v", TTL: -1},
		"many tags":    {Value: "v", Tags: numbered("tag", 50_000)},
		"large value":  {Value: valueOfSize(1<<20 + 1)},
	} {
		call(b.rows.GetOrLoad(ctx, key, returning(uncached, nil))).returns(t, uncached.Value)
		call(b.rows.Get(ctx, key)).fails(t, groupcache.ErrNotFound)
	}
	call(b.users.GetOrLoad(ctx, "own loader", returning(row, nil))).returns(t, "own loader#1")
	call(b.notes.GetOrLoad(ctx, "row", returning(row, nil))).fails(t, groupcache.ErrInvalidArgument)
	call(b.rows.GetOrLoad(ctx, "row", nil)).fails(t, groupcache.ErrInvalidArgument)
}

// Even a result that is not cached is shared, so the node needs its tags.
func testRemovalDuringUncachedLoad(t *testing.T, ctx context.Context, b backend) {
	for key, old := range map[string]loaded{
		"removed, negative TTL": {Value: "old", TTL: -1, Tags: []string{"changed"}},
		"removed, many tags":    {Value: "old", Tags: append(numbered("tag", 2_000), "changed")},
	} {
		running := make(chan struct{}, 2)
		finish := make(chan struct{})
		first := b.join(t, ctx, key, func(context.Context, string) (loaded, error) {
			running <- struct{}{}
			<-finish
			return old, nil
		})
		<-running
		ok(t, b.rows.RemoveTags(ctx, "changed"))
		second := b.join(t, ctx, key, returning(loaded{Value: "new"}, nil))
		close(finish)
		(<-first).succeeds(t)
		(<-second).returns(t, "new")
	}
}

func testGetterFailures(t *testing.T, ctx context.Context, b backend) {
	retries := b.client.Stats().Retries
	for cause, getter := range map[string]groupcache.Getter[string]{
		"a long error":   returning(loaded{}, errors.New("a long error\xff"+strings.Repeat("é", 200_000))),
		"not UTF-8":      returning(loaded{Tags: []string{"\xff"}}, nil),
		"content type":   returning(loaded{ContentType: valueOfSize(300_000)}, nil),
		"the limit is":   returning(loaded{Value: valueOfSize(8<<20 + 1)}, nil),
		"panicked: oops": func(context.Context, string) (loaded, error) { panic("oops") },
		"Goexit": func(context.Context, string) (loaded, error) {
			runtime.Goexit()
			return loaded{}, nil
		},
	} {
		_, err := b.rows.WithFallback().GetOrLoad(ctx, "failing", getter)
		if !errors.Is(err, groupcache.ErrLoader) || !strings.Contains(err.Error(), cause) {
			t.Errorf("got %.200v, want %q", err, cause)
		}
	}
	call(b.rows.GetOrLoad(ctx, "failing", returning(loaded{}, errDatabase))).fails(t, errDatabase)
	call(b.rows.GetOrLoad(ctx, "failing", b.source.getter)).returns(t, "failing#1")
	equal(t, b.client.Stats().Retries, retries)
}

func testGetterHandover(t *testing.T, ctx context.Context, b backend) {
	// In the first case the getter fails before the client can notice the caller's deadline.
	for _, key := range []string{"expired", "canceled"} {
		inner, cancel := context.WithCancel(ctx)
		defer cancel()
		caller := &expiringContext{Context: inner}
		running := make(chan struct{}, 2)
		fail := make(chan struct{})
		first := b.join(t, caller, key, func(context.Context, string) (loaded, error) {
			running <- struct{}{}
			<-fail
			return loaded{}, errDatabase
		})
		<-running
		second := b.join(t, ctx, key, b.source.getter)
		if key == "canceled" {
			cancel()
			(<-first).fails(t, context.Canceled)
			defer close(fail)
		} else {
			caller.expired.Store(true)
			close(fail)
		}
		(<-second).returns(t, key+"#1")
	}
}

// expiringContext can have a deadline in the past without being done.
type expiringContext struct {
	context.Context
	expired atomic.Bool
}

func (c *expiringContext) Deadline() (time.Time, bool) {
	if c.expired.Load() {
		return time.Unix(1, 0), true
	}
	return c.Context.Deadline()
}

func testGetterHerd(t *testing.T, ctx context.Context, b backend) {
	const callers = 600
	var started sync.WaitGroup
	started.Add(callers)
	// The getter needs the connections on which all the others wait.
	getter := func(ctx context.Context, key string) (loaded, error) {
		started.Wait()
		_, err := b.users.GetMany(ctx, numbered("nested", 12))
		return loaded{Value: key}, errors.Join(err, b.rows.Remove(ctx, "unrelated"))
	}
	var gets []<-chan outcome[string]
	for range callers {
		gets = append(gets, inBackground(func() (string, error) {
			started.Done()
			return b.rows.GetOrLoad(ctx, "herd", getter)
		}))
	}
	for _, get := range gets {
		(<-get).returns(t, "herd")
	}
	equal(t, b.rows.Stats().GetterCalls, 1)
}

func testGetterInvalidation(t *testing.T, ctx context.Context, b backend) {
	release := b.source.hold("outdated")
	earlier := b.join(t, ctx, "outdated", b.source.getter)
	waitFor(t, "the getter", func() bool { return b.source.loadsOf("outdated") == 1 })
	ok(t, b.rows.Remove(ctx, "outdated"))
	call(b.rows.GetOrLoad(ctx, "outdated", b.source.getter)).returns(t, "outdated#2")
	release()
	(<-earlier).succeeds(t)
	call(b.rows.GetOrLoad(ctx, "outdated", b.source.getter)).returns(t, "outdated#2")
}

func testBatchGetters(t *testing.T, ctx context.Context, b backend) {
	keys := numbered("batch", 300)
	ok(t, b.rows.Set(ctx, keys[0], "cached"))
	values := call(b.rows.GetOrLoadMany(ctx, slices.Concat(keys, keys), func(_ context.Context, missing []string) (map[string]loaded, error) {
		found := make(map[string]loaded)
		for _, key := range missing {
			found[key] = loaded{Value: key}
		}
		delete(found, keys[1])
		slices.Reverse(missing)
		return found, nil
	})).succeeds(t)
	equal(t, []any{len(values), values[keys[0]], values[keys[2]]}, []any{299, "cached", keys[2]})
	if calls := b.rows.Stats().GetterCalls; calls > 30 {
		t.Errorf("%d calls of the getter", calls)
	}

	failedKeys := func(getterErr error) int {
		keys := []string{"good", "bad", "absent", "forgotten"}
		_, err := b.rows.GetOrLoadMany(ctx, keys, func(context.Context, []string) (map[string]loaded, error) {
			return map[string]loaded{"good": {TTL: -1}}, getterErr
		})
		equal(t, errors.Is(err, groupcache.ErrNotFound), false)
		failed, _ := errors.AsType[groupcache.KeyErrors](err)
		return len(failed)
	}
	equal(t, failedKeys(errDatabase), 4)
	equal(t, failedKeys(groupcache.ErrNotFound), 4)
	equal(t, failedKeys(groupcache.KeyErrors{"bad": errDatabase, "absent": groupcache.ErrNotFound}), 2)
	equal(t, failedKeys(groupcache.KeyErrors{}), 0)
}

func TestAStaleReadReturnsWhileItsRefreshOutlivesTheCaller(t *testing.T) {
	t.Parallel()
	group := groupcache.NewGroup(startCluster(t, 1, "").connect(groupcache.Config{}), "stale", groupcache.String())
	ok(t, group.Set(t.Context(), "k", "old", groupcache.WithTTL(time.Second)))
	type requestID struct{}
	release := make(chan struct{})
	waitFor(t, "the refresh", func() bool {
		ctx, cancel := context.WithCancel(context.WithValue(t.Context(), requestID{}, "new"))
		defer cancel()
		call(group.GetOrLoad(ctx, "k", func(ctx context.Context, _ string) (loaded, error) {
			<-release
			return loaded{Value: fmt.Sprint(ctx.Value(requestID{}))}, ctx.Err()
		})).returns(t, "old")
		return group.Stats().GetterCalls > 0
	})
	close(release)
	waitFor(t, "the new value", func() bool { return call(group.Get(t.Context(), "k")).value == "new" })
	equal(t, group.Stats().GetterCalls, 1)
}

func TestAHungGetterNeitherBlocksNorOverwritesItsKey(t *testing.T) {
	t.Parallel()
	group := groupcache.NewGroup(startCluster(t, 1, "").connect(groupcache.Config{}), "hasty", groupcache.String())
	release := make(chan struct{})
	_, err := group.GetOrLoad(t.Context(), "k", func(ctx context.Context, _ string) (loaded, error) {
		<-ctx.Done()
		<-release
		return loaded{Value: "late"}, nil
	})
	is(t, err, groupcache.ErrLoader)
	equal(t, os.IsTimeout(err), true)
	call(group.GetOrLoad(t.Context(), "k", func(context.Context, string) (loaded, error) {
		release <- struct{}{}
		return loaded{Value: "new"}, nil
	})).returns(t, "new")
	call(group.Get(t.Context(), "k")).returns(t, "new")
}

func TestALoadSurvivesItsNodeAndWithAFallbackTheCluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "")
	rows := rowsOf(c.connect(groupcache.Config{})).WithFallback()
	c.source.hold("a")
	get := inBackground(func() (string, error) { return rows.GetOrLoad(t.Context(), "a", c.source.getter) })
	waitFor(t, "the getter", func() bool { return c.source.loadsOf("a") == 1 })
	c.nodes[0].stop(syscall.SIGKILL)
	(<-get).returns(t, "a#2")
	equal(t, rows.Stats().Fallbacks, 0)
	c.nodes[1].stop(syscall.SIGKILL)
	c.nodes[2].stop(syscall.SIGKILL)
	call(rows.GetOrLoad(t.Context(), "a", c.source.getter)).returns(t, "a#3")
}
