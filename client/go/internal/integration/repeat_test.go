// Removals that fail and are repeated: the contract that the fake shares, and many clients that reconnect at once.

//go:build linux

package integration

import (
	"context"
	"flag"
	"fmt"
	"net"
	"testing"
	"time"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/internal/testlink"
)

var pendingKeys = flag.Int("pending", 10, "the keys of each client in TestManyClientsReconnectAtOnce; 10000 fill its list")

// canceled returns a context with which a write fails without being sent.
func canceled() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func awaitRepeats(t *testing.T, client *groupcache.Client) {
	t.Helper()
	waitFor(t, "the repeats", func() bool { return client.Stats().PendingRemovals == 0 })
}

func testRepeats(t *testing.T, ctx context.Context, b backend) {
	rows := b.rows.WithNearCache(nearBytes)
	for i, write := range []func() error{
		func() error { return rows.Remove(canceled(), "again") },
		func() error { return rows.RemoveMany(canceled(), []string{"", "again"}) },
		func() error { return rows.RemoveTags(canceled(), "", "tag:again") },
		func() error { return rows.RemovePrefixes(canceled(), "aga") },
		func() error { return rows.Flush(canceled()) },
		func() error { return rows.Set(canceled(), "again", "never stored") },
	} {
		borrow(t, rows, b.source, "again")
		loads := b.source.loadsOf("again")
		is(t, write(), context.Canceled)
		awaitRepeats(t, b.client)
		if value := call(rows.GetOrLoad(ctx, "again", b.source.getter)).succeeds(t); value != fmt.Sprint("again#", loads+1) {
			t.Errorf("got %q after write %d and %d loads", value, i, loads)
		}
	}
	equal(t, b.client.Stats().LostRemovals, 0)
}

func testRepeatsInKeyValueGroup(t *testing.T, ctx context.Context, b backend) {
	ok(t, b.notes.Set(ctx, "held", "by another caller"))
	is(t, b.notes.Remove(canceled(), "held"), context.Canceled)
	is(t, b.notes.Set(canceled(), "held", "late"), context.Canceled)
	is(t, b.notes.RemovePrefixes(canceled(), "he"), context.Canceled)
	is(t, b.notes.Flush(canceled()), context.Canceled)
	awaitRepeats(t, b.client)
	call(b.notes.Get(ctx, "held")).returns(t, "by another caller")
	equal(t, b.client.Stats().LostRemovals, 0)
}

func testRepeatsWithVersions(t *testing.T, ctx context.Context, b backend) {
	ok(t, b.users.RemoveVersioned(ctx, "known", 7))
	is(t, b.users.RemoveMany(canceled(), []string{"known"}), context.Canceled)
	is(t, b.users.Set(canceled(), "known", "v"), context.Canceled)
	is(t, b.users.RemoveVersioned(canceled(), "removed", 7), context.Canceled)
	is(t, b.users.RemoveVersioned(canceled(), "removed", 5), context.Canceled)
	is(t, b.users.Set(canceled(), "replaced", "v", groupcache.WithSourceVersion(7)), context.Canceled)
	awaitRepeats(t, b.client)
	for _, key := range []string{"known", "removed", "replaced"} {
		is(t, b.users.Set(ctx, key, "older", groupcache.WithSourceVersion(6)), groupcache.ErrOutdated)
	}
}

func TestManyClientsReconnectAtOnce(t *testing.T) {
	// Not parallel, because it keeps the CPUs busy.
	c := startCluster(t, 1, "")
	users := usersOf(c.connect(groupcache.Config{}))
	link := &testlink.Link{Dial: new(net.Dialer).DialContext}
	link.Cut()
	var clients []*groupcache.Client
	var removed []string
	for _, name := range numbered("client", 50) {
		client := c.newClient(groupcache.Config{DialContext: link.DialContext})
		keys := numbered(name+":", *pendingKeys)
		tags := numbered("tag:"+name+"/", *pendingKeys/10)
		is(t, usersOf(client).RemoveMany(canceled(), keys), context.Canceled)
		is(t, usersOf(client).RemoveTags(canceled(), tags...), context.Canceled)
		equal(t, client.Stats().PendingRemovals, len(keys)+len(tags))
		clients = append(clients, client)
		removed = append(removed, keys[len(keys)-1], tags[len(tags)-1][len("tag:"):])
	}
	unrelated := numbered("unrelated", 100)
	call(users.GetMany(t.Context(), removed)).succeeds(t)
	cached := call(users.GetMany(t.Context(), unrelated)).succeeds(t)

	link.Restore()
	start := time.Now()
	reads := 0
	for _, client := range clients {
		for ; client.Stats().PendingRemovals > 0; reads++ {
			key := unrelated[reads%len(unrelated)]
			call(users.Get(t.Context(), key)).returns(t, cached[key])
			if time.Since(start) > 5*time.Minute {
				t.Fatal("still pending at one client:", client.Stats().PendingRemovals)
			}
			time.Sleep(10 * time.Millisecond)
		}
		equal(t, client.Stats().LostRemovals, 0)
	}
	t.Log("the lists have drained in", time.Since(start), "beside", reads, "reads")
	call(users.GetMany(t.Context(), unrelated)).returns(t, cached)
	for _, key := range removed {
		call(users.Get(t.Context(), key)).returns(t, key+"#2")
	}
}
