// The behavior that real nodes and the fake must both have.

//go:build linux

package integration

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/groupcachetest"
)

// backend has the read-through group "users", the key-value group "notes", and "rows", which its callers load.
type backend struct {
	client *groupcache.Client
	source *source
	users  *groupcache.Group[string]
	notes  *groupcache.Group[string]
	rows   *groupcache.Group[string]
}

func TestContractOfNodes(t *testing.T) {
	c := startCluster(t, 3, "")
	runContract(t, c.connect(groupcache.Config{}), c.source)
}

func TestContractOfTheFake(t *testing.T) {
	source := newSource()
	fake := groupcachetest.New(
		groupcachetest.Group{Name: "users", TTL: time.Hour, Loader: source.load},
		groupcachetest.Group{Name: "notes"},
		groupcachetest.Group{Name: "rows", CallerLoads: true},
	)
	defer fake.Close()
	runContract(t, fake.Client(), source)
}

func runContract(t *testing.T, client *groupcache.Client, source *source) {
	run := func(name string, test func(*testing.T, context.Context, backend)) {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			test(t, ctx, backend{client, source, usersOf(client), notesOf(client), rowsOf(client)})
		})
	}
	run("values are cached and errors are not", testReadThrough)
	run("a canceled caller does not fail the others", testCancellation)
	run("GetMany reports each key", testGetMany)
	run("lists may exceed the limits of a call", testLongLists)
	run("large values arrive intact", testLargeValues)
	run("failed writes are repeated as removals", testRepeats)
	run("a repeat leaves a key-value group alone", testRepeatsInKeyValueGroup)
	run("a repeat keeps source versions", testRepeatsWithVersions)
	run("an entry has what was set", testEntries)
	run("values expire", testExpiry)
	run("an older source version is refused", testSourceVersions)
	run("conditional writes check the current value", testConditionalWrites)
	run("counters are atomic", testCounters)
	run("codecs convert values", testCodecs)
	run("invalid calls are rejected", testInvalidCalls)
	run("no Get after an invalidation returns an earlier load", testInvalidation)
	run("a getter decides what is cached", testGetterResults)
	run("a removal by tag holds during a load that is not cached", testRemovalDuringUncachedLoad)
	run("a getter fails only its own load", testGetterFailures)
	run("a getter whose caller has left is replaced", testGetterHandover)
	run("a getter runs once and is not starved by its waiters", testGetterHerd)
	run("a getter cannot undo a Remove", testGetterInvalidation)
	run("a getter of many keys hides no error", testBatchGetters)
	run("a near cache obeys every invalidation", testNearInvalidation)
	run("a near cache keeps the entries of a GetMany", testNearGetMany)
}

func testReadThrough(t *testing.T, ctx context.Context, b backend) {
	for _, ctx := range []context.Context{ctx, sampled(ctx)} {
		call(b.users.Get(ctx, "ada")).returns(t, "ada#1")
		call(b.users.Get(ctx, "missing")).fails(t, groupcache.ErrNotFound)
		call(b.users.Get(ctx, "broken")).fails(t, groupcache.ErrLoader)
	}
	equal(t, b.source.loadsOf("missing"), 2)
	equal(t, b.source.loadsOf("broken"), 2)
	equal(t, b.users.Stats(), groupcache.GroupStats{Gets: 6, Hits: 1, Loads: 1, NotFound: 2, GetErrors: 2})
}

func testCancellation(t *testing.T, ctx context.Context, b backend) {
	release := b.source.hold("shared")
	firstCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	first := inBackground(func() (string, error) { return b.users.Get(firstCtx, "shared") })
	waitFor(t, "the load", func() bool { return b.source.loadsOf("shared") == 1 })
	batches := b.client.Stats().Batches
	second := inBackground(func() (string, error) { return b.users.Get(ctx, "shared") })
	waitFor(t, "the second Get", func() bool { return b.client.Stats().Batches > batches })
	cancel()
	(<-first).fails(t, context.Canceled)
	release()
	(<-second).returns(t, "shared#1")
}

func testGetMany(t *testing.T, ctx context.Context, b backend) {
	call(b.users.GetMany(ctx, nil)).returns(t, map[string]string{})
	for _, ctx := range []context.Context{ctx, ctx, sampled(ctx)} {
		values, err := b.users.GetMany(ctx, []string{"a", "bytes-0", "missing-1", "b", "a", "broken-1", ""})
		equal(t, values, map[string]string{"a": "a#1", "b": "b#1", "bytes-0": ""})
		is(t, err, groupcache.ErrLoader)
		failed, _ := errors.AsType[groupcache.KeyErrors](err)
		equal(t, len(failed), 2)
		is(t, failed["broken-1"], groupcache.ErrLoader)
		is(t, failed[""], groupcache.ErrInvalidArgument)
	}
}

func testLongLists(t *testing.T, ctx context.Context, b backend) {
	for _, keys := range [][]string{numbered("many", 3300), numbered(strings.Repeat("k", 1000), 900)} {
		want := map[string]string{keys[0]: "first", keys[len(keys)-1]: "last"}
		for key, value := range want {
			ok(t, b.notes.Set(ctx, key, value))
		}
		call(b.notes.GetMany(ctx, keys)).returns(t, want)
		ok(t, b.notes.RemoveMany(ctx, keys))
		for key := range want {
			call(b.notes.Get(ctx, key)).fails(t, groupcache.ErrNotFound)
		}
	}
}

func testLargeValues(t *testing.T, ctx context.Context, b backend) {
	want := map[string]string{}
	var keys []string
	// Some owner has more than the 3.75 MiB of one GetMany, and so has the first value alone.
	for _, size := range []int{5 << 20, 1, 64 << 10, 64<<10 + 1, 2_000_001, 2_000_002, 2_000_003, 2_000_004} {
		key := fmt.Sprint("bytes-", size)
		keys = append(keys, key)
		want[key] = valueOfSize(size)
	}
	call(b.users.GetMany(ctx, keys)).returns(t, want)
	ok(t, b.notes.Set(ctx, "large", valueOfSize(1<<20)))
	call(b.notes.Get(ctx, "large")).returns(t, valueOfSize(1<<20))
}

func testEntries(t *testing.T, ctx context.Context, b backend) {
	const key = "\x00\xff ü/"
	ok(t, b.notes.Set(ctx, key, ""))
	entry := call(b.notes.GetEntry(ctx, key)).succeeds(t)
	equal(t, entry, groupcache.Entry[string]{ETag: "ef46db3751d8e999", Age: entry.Age})

	ok(t, b.users.Set(ctx, "entry", "a,b",
		groupcache.WithTTL(48*time.Hour), groupcache.WithContentType("text/csv"), groupcache.WithSourceVersion(4)))
	entry = call(b.users.GetEntry(ctx, "entry")).succeeds(t)
	equal(t, entry.Value, "a,b")
	equal(t, entry.ContentType, "text/csv")
	equal(t, entry.SourceVersion, 4)
	equal(t, time.Until(entry.Expires).Round(20*time.Minute), time.Hour)
}

func testExpiry(t *testing.T, ctx context.Context, b backend) {
	ok(t, b.notes.Set(ctx, "brief", "v", groupcache.WithTTL(time.Nanosecond)))
	call(b.notes.Expire(ctx, "absent", time.Hour)).returns(t, false)
	for key, ttl := range map[string]time.Duration{"shortened": 20 * time.Millisecond, "ended": 0} {
		ok(t, b.notes.Set(ctx, key, "v"))
		call(b.notes.Expire(ctx, key, ttl)).returns(t, true)
	}
	waitFor(t, "the values to expire", func() bool {
		return len(call(b.notes.GetMany(ctx, []string{"brief", "shortened", "ended"})).succeeds(t)) == 0
	})
}

func testSourceVersions(t *testing.T, ctx context.Context, b backend) {
	ok(t, b.users.RemoveVersioned(ctx, "row", 5))
	is(t, b.users.Set(ctx, "row", "old", groupcache.WithSourceVersion(4)), groupcache.ErrOutdated)
	ok(t, b.users.Set(ctx, "row", "new", groupcache.WithSourceVersion(5)))
	ok(t, b.users.Remove(ctx, "row"))
	ok(t, b.users.Set(ctx, "row", "restored", groupcache.WithSourceVersion(1)))
	equal(t, b.users.Stats(), groupcache.GroupStats{Writes: 5, WriteErrors: 1})
}

func testConditionalWrites(t *testing.T, ctx context.Context, b backend) {
	call(b.notes.SetIfPresent(ctx, "k", "0")).returns(t, false)
	call(b.notes.SetIfMissing(ctx, "k", "1")).returns(t, true)
	call(b.notes.SetIfMissing(ctx, "k", "2")).returns(t, false)
	first := call(b.notes.GetEntry(ctx, "k")).succeeds(t)
	call(b.notes.CompareAndSet(ctx, "k", first.ETag, "3")).returns(t, true)
	call(b.notes.CompareAndSet(ctx, "k", first.ETag, "4")).returns(t, false)
	call(b.notes.CompareAndRemove(ctx, "k", first.ETag)).returns(t, false)
	call(b.notes.Get(ctx, "k")).returns(t, "3")
	call(b.notes.SetIfPresent(ctx, "k", "1")).returns(t, true)
	call(b.notes.CompareAndRemove(ctx, "k", first.ETag)).returns(t, true)
	for _, step := range []struct {
		value    string
		previous string
		existed  bool
	}{{"", "", false}, {"5", "", true}, {"6", "5", true}} {
		previous, existed, err := b.notes.Swap(ctx, "k", step.value)
		call(previous, err).returns(t, step.previous)
		equal(t, existed, step.existed)
	}
	call(b.notes.Take(ctx, "k")).returns(t, "6")
	call(b.notes.Take(ctx, "k")).fails(t, groupcache.ErrNotFound)
}

func testCounters(t *testing.T, ctx context.Context, b backend) {
	call(b.notes.Add(ctx, "n", -1, groupcache.WithTTL(time.Hour))).returns(t, -1)
	var additions []<-chan outcome[int64]
	// More than a connection carries at once.
	for range 200 {
		additions = append(additions, inBackground(func() (int64, error) { return b.notes.Add(ctx, "n", 1) }))
	}
	for _, addition := range additions {
		(<-addition).succeeds(t)
	}
	call(b.notes.Add(ctx, "n", math.MaxInt64)).fails(t, groupcache.ErrNotANumber)
	entry := call(b.notes.GetEntry(ctx, "n")).succeeds(t)
	equal(t, entry.Value, "199")
	equal(t, time.Until(entry.Expires).Round(20*time.Minute), time.Hour)
	for _, text := range []string{"", "one", "1.0", "+1", "01"} {
		ok(t, b.notes.Set(ctx, "n", text))
		call(b.notes.Add(ctx, "n", 1)).fails(t, groupcache.ErrNotANumber)
	}
}

func testCodecs(t *testing.T, ctx context.Context, b backend) {
	durations := groupcache.NewGroup(b.client, "notes", groupcache.Proto[*durationpb.Duration]())
	numbers := groupcache.NewGroup(b.client, "notes", groupcache.JSON[float64]())
	raw := groupcache.NewGroup(b.client, "notes", groupcache.Bytes())
	ok(t, durations.Set(ctx, "typed", durationpb.New(time.Minute)))
	equal(t, call(durations.Get(ctx, "typed")).succeeds(t).AsDuration(), time.Minute)
	call(numbers.Get(ctx, "typed")).fails(t, groupcache.ErrCodec)
	is(t, numbers.Set(ctx, "typed", math.NaN()), groupcache.ErrCodec)
	call(raw.Get(ctx, "typed")).returns(t, []byte{8, 60})
	call(raw.SetIfPresent(ctx, "typed", nil)).returns(t, true)
	call(raw.Get(ctx, "typed")).returns(t, []byte{})
}

func testInvalidCalls(t *testing.T, ctx context.Context, b backend) {
	retries := b.client.Stats().Retries
	named := func(name string) *groupcache.Group[string] {
		return groupcache.NewGroup(b.client, name, groupcache.String())
	}
	for name, err := range map[string]error{
		"empty key":                 call(b.users.Get(ctx, "")).err,
		"long key":                  call(b.users.Get(ctx, valueOfSize(1025))).err,
		"key longer than a message": call(b.users.Get(ctx, valueOfSize(1<<20))).err,
		"binary group name":         call(named("\xff").Get(ctx, "k")).err,
		"Remove of an empty key":    b.users.Remove(ctx, ""),
		"large value":               b.notes.Set(ctx, "k", valueOfSize(1<<20+1)),
		"huge value":                b.notes.Set(ctx, "k", valueOfSize(9<<20)),
		"huge conditional value":    call(b.notes.SetIfMissing(ctx, "k", valueOfSize(3<<20))).err,
		"negative TTL":              b.notes.Set(ctx, "k", "v", groupcache.WithTTL(-time.Second)),
		"content type":              b.notes.Set(ctx, "k", "v", groupcache.WithContentType("a\nb")),
		"empty prefix":              b.users.RemovePrefixes(ctx, ""),
		"binary tag":                b.users.RemoveTags(ctx, "\xff"),
		"long tag":                  b.users.Set(ctx, "k", "v", groupcache.WithTags(valueOfSize(256))),
		"too many tags":             b.users.Set(ctx, "k", "v", groupcache.WithTags(numbered("t", 1025)...)),
		"tag without a loader":      b.notes.Set(ctx, "k", "v", groupcache.WithTags("t")),
		"prefix without a loader":   b.notes.RemovePrefixes(ctx, "p"),
		"version without a loader":  b.notes.RemoveVersioned(ctx, "k", 1),
		"counter with a loader":     call(b.users.Add(ctx, "k", 1)).err,
		"counter with a tag":        call(b.notes.Add(ctx, "k", 1, groupcache.WithTags("t"))).err,
		"counter with a type":       call(b.notes.Add(ctx, "k", 1, groupcache.WithContentType("a/b"))).err,
		"empty ETag":                call(b.notes.CompareAndRemove(ctx, "k", "")).err,
	} {
		if !errors.Is(err, groupcache.ErrInvalidArgument) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	call(named("other").Get(ctx, "k")).fails(t, groupcache.ErrUnknownGroup)
	call(named("other").GetMany(ctx, []string{"k"})).fails(t, groupcache.ErrUnknownGroup)
	call(named("other").Add(ctx, "k", 1)).fails(t, groupcache.ErrUnknownGroup)
	equal(t, b.client.Stats().Retries, retries)
}

func testInvalidation(t *testing.T, ctx context.Context, b backend) {
	for key, invalidate := range map[string]func() error{
		"single":   func() error { return b.users.Remove(ctx, "single") },
		"listed":   func() error { return b.users.RemoveMany(ctx, []string{"other", "listed"}) },
		"tagged":   func() error { return b.users.RemoveTags(ctx, "other", "tag:tagged") },
		"prefixed": func() error { return b.users.RemovePrefixes(ctx, "other", "pre") },
		"flushed":  func() error { return b.users.Flush(ctx) },
	} {
		t.Run(key, func(t *testing.T) {
			get := func() (string, error) { return b.users.Get(ctx, key) }
			ok(t, b.users.Set(ctx, "bystander", "kept"))
			release := b.source.hold(key)
			earlier := inBackground(get)
			waitFor(t, "the load", func() bool { return b.source.loadsOf(key) == 1 })
			ok(t, invalidate())
			batches := b.client.Stats().Batches
			later := inBackground(get)
			waitFor(t, "the later Get to be sent", func() bool { return b.client.Stats().Batches > batches })
			release()
			(<-earlier).succeeds(t)
			(<-later).returns(t, key+"#2")
			call(get()).returns(t, key+"#2")
			ok(t, invalidate())
			call(get()).returns(t, key+"#3")
			equal(t, call(b.users.Get(ctx, "bystander")).succeeds(t) == "kept", key != "flushed")
		})
	}
}
