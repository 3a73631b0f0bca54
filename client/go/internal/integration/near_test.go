// Near caches: the contract that the fake shares, and leases under faults.

//go:build linux

package integration

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	groupcache "groupcache.example/client/go"
)

const nearBytes = 1 << 20

// borrow reads a key until it comes from the near cache.
func borrow(t *testing.T, group *groupcache.Group[string], source *source, key string) groupcache.Entry[string] {
	t.Helper()
	var entry groupcache.Entry[string]
	waitFor(t, "a near hit of "+key, func() bool {
		entry = call(group.GetOrLoadEntry(t.Context(), key, source.getter)).succeeds(t)
		return entry.Near
	})
	return entry
}

func testNearInvalidation(t *testing.T, ctx context.Context, b backend) {
	rows := b.rows.WithNearCache(nearBytes)
	for i, invalidate := range []func() error{
		func() error { return rows.Remove(ctx, "near") },
		func() error { return rows.RemoveMany(ctx, []string{"other", "near"}) },
		func() error { return rows.RemoveTags(ctx, "tag:near") },
		func() error { return rows.RemovePrefixes(ctx, "ne") },
		func() error { return rows.Flush(ctx) },
		func() error { return rows.Set(ctx, "near", "near#7") },
	} {
		borrow(t, rows, b.source, "near")
		ok(t, invalidate())
		call(rows.GetOrLoad(ctx, "near", b.source.getter)).returns(t, fmt.Sprint("near#", i+2))
	}
}

func testNearGetMany(t *testing.T, ctx context.Context, b backend) {
	keys := numbered("lent", 12)
	want := make(map[string]string)
	for i, key := range keys {
		want[key] = key
		version := groupcache.WithSourceVersion(uint64(i + 1))
		ok(t, b.rows.Set(ctx, key, key, version, groupcache.WithContentType("text/"+key), groupcache.WithTTL(time.Hour)))
	}
	waitFor(t, "near hits", func() bool {
		rows := b.rows.WithNearCache(nearBytes)
		call(rows.GetMany(ctx, append([]string{"never set"}, keys...))).returns(t, want)
		return rows.Stats().NearHits == 12
	})
	for i, key := range keys {
		entry := borrow(t, b.rows.WithNearCache(nearBytes), b.source, key)
		got := []any{entry.SourceVersion, entry.ContentType, time.Until(entry.Expires).Round(time.Hour)}
		equal(t, got, []any{uint64(i + 1), "text/" + key, time.Hour})
	}

	notes := b.notes.WithNearCache(nearBytes)
	ok(t, notes.Set(ctx, "not lent", "v"))
	call(notes.Get(ctx, "not lent")).returns(t, "v")
	equal(t, notes.NearCacheStats().Entries, 0)
}

func TestNoNearCacheServesAValueThatAnotherClientHasReplaced(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "")
	writer := rowsOf(c.connect(groupcache.Config{}))
	reader := rowsOf(c.connect(groupcache.Config{})).WithNearCache(nearBytes)
	for _, key := range numbered("k", 6) {
		replaceWhileReading(t, writer, reader, key)
	}
}

func replaceWhileReading(t *testing.T, writer, reader *groupcache.Group[string], key string) {
	// The newest version in the source, with a successful write, and in the near cache.
	var stored, written, borrowed atomic.Int64
	getter := func(context.Context, string) (loaded, error) { return loaded{Value: fmt.Sprint(stored.Load())}, nil }
	var readers sync.WaitGroup
	defer readers.Wait()
	reading, stop := context.WithCancel(t.Context())
	defer stop()
	// Enough of them to share calls.
	for range 6 {
		readers.Go(func() {
			for ; reading.Err() == nil; time.Sleep(time.Millisecond) {
				oldest := written.Load()
				entry, err := reader.GetOrLoadEntry(t.Context(), key, getter)
				version, _ := strconv.ParseInt(entry.Value, 10, 64)
				if err != nil || version < oldest {
					t.Errorf("%s: got %+v after version %d: %v", key, entry, oldest, err)
					return
				}
				if entry.Near {
					borrowed.Store(version)
				}
			}
		})
	}
	for range 10 {
		version := stored.Add(1)
		if version%2 == 0 {
			ok(t, writer.Set(t.Context(), key, fmt.Sprint(version)))
		} else {
			ok(t, writer.Remove(t.Context(), key))
		}
		written.Store(version)
		waitFor(t, "a near hit of "+key, func() bool { return borrowed.Load() == version || t.Failed() })
	}
}

func TestAClientThatMissesAnInvalidationStopsServingBeforeTheRemoveSucceeds(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, "")
	writer := rowsOf(c.connect(groupcache.Config{}))
	balancer := startBalancer(c)
	rows := rowsOf(c.newClient(groupcache.Config{Address: balancer.address})).WithNearCache(nearBytes)
	borrow(t, rows, c.source, "k")
	balancer.dropResponses()
	ok(t, writer.Remove(t.Context(), "k"))
	call(rows.GetOrLoad(t.Context(), "k", c.source.getter)).returns(t, "k#2")
	equal(t, borrow(t, rows, c.source, "k").Value, "k#2")
}

func TestNoRemoveWaitsForTheLeaseOfAClientThatRespondsOrHasClosed(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, "")
	writer := rowsOf(c.connect(groupcache.Config{}))
	for _, closed := range []bool{false, true} {
		// A busy machine can make some of them slow, but a lease would delay all.
		waitFor(t, "a fast Remove", func() bool {
			client := c.newClient(groupcache.Config{})
			defer client.Close()
			borrow(t, rowsOf(client).WithNearCache(nearBytes), c.source, "k")
			start := time.Now()
			if closed {
				client.Close()
			}
			ok(t, writer.Remove(t.Context(), "k"))
			return time.Since(start) < 300*time.Millisecond
		})
	}
}

func TestALostNodeCostsOnlyItsOwnCopies(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "")
	client := c.connect(groupcache.Config{})
	rows := rowsOf(client).WithNearCache(nearBytes)
	// Their owners are cache-0 and cache-1.
	borrow(t, rows, c.source, "a")
	borrow(t, rows, c.source, "foo")
	c.nodes[0].stop(syscall.SIGKILL)
	awaitConnections(t, client, 2)
	equal(t, call(rows.GetEntry(t.Context(), "foo")).succeeds(t).Near, true)
	ok(t, rows.Remove(t.Context(), "a"))
	call(rows.GetOrLoad(t.Context(), "a", c.source.getter)).returns(t, "a#2")
}

// removeHeld starts Removes of a key whose holder has just been cut off.
func removeHeld(t *testing.T, c *cluster, writer *groupcache.Group[string], count int) *sync.WaitGroup {
	balancer := startBalancer(c)
	holder := rowsOf(c.newClient(groupcache.Config{Address: balancer.address})).WithNearCache(nearBytes)
	borrow(t, holder, c.source, "held")
	balancer.dropResponses()
	removes := new(sync.WaitGroup)
	var started sync.WaitGroup
	started.Add(count)
	for range count {
		removes.Go(func() {
			started.Done()
			if err := writer.Remove(t.Context(), "held"); err != nil {
				t.Error(err)
			}
		})
	}
	started.Wait()
	return removes
}

func TestAWritePassesMoreWaitingRemovesThanAConnectionCarries(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, "")
	client := c.connect(groupcache.Config{})
	// On a busy machine, the lease can expire first.
	waitFor(t, "a write that ends before all Removes", func() bool {
		writer := rowsOf(client)
		defer removeHeld(t, c, writer, 150).Wait()
		for _, key := range numbered("other", 5) {
			ok(t, rowsOf(client).Remove(t.Context(), key))
		}
		return writer.Stats().Writes == 0
	})
}

// It runs alone, because hundreds of Removes must reach the node within one lease.
func TestRemovesForWhichASmallNodeHasNoRoomWait(t *testing.T) {
	// It has the least working memory, which holds about 300 requests. The client sends 360 beside its stream of writes.
	c := startClusterWith(t, 1, `
groups:
  - { name: users, maxBytes: 22Mi }
  - { name: rows, maxBytes: 22Mi, loader: Caller, nearCache: Leased }
loaders:
  - { name: users, http: { url: '%s/{key}' } }
`, "--memory-limit=64Mi")
	var first atomic.Pointer[net.TCPConn]
	client := c.connect(groupcache.Config{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err == nil {
			first.CompareAndSwap(nil, socket.(*net.TCPConn))
		}
		return socket, err
	}})
	waitFor(t, "a refused Remove", func() bool {
		retries := client.Stats().Retries
		removeHeld(t, c, rowsOf(client), 600).Wait()
		return client.Stats().Retries > retries
	})
	// This fails on a closed socket, if the client has taken a refusal for a broken connection.
	ok(t, first.Load().SetNoDelay(true))
}
