// A proxy that allows only CacheService.

//go:build linux

package integration

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"
	"time"

	"google.golang.org/grpc"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/internal/cachepb"
)

// withoutSessions returns the address of a proxy to a node's address. It refuses other services with this HTTP status.
func withoutSessions(t *testing.T, node string, refusal int) string {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node})
	proxy.Transport = &http.Transport{Protocols: &protocols}
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	routes := http.NewServeMux()
	routes.Handle("/"+cachepb.Service+"/", proxy)
	routes.HandleFunc("/"+cachepb.Service+"/Batch", func(http.ResponseWriter, *http.Request) { t.Error("Batch") })
	routes.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(refusal) })
	server := httptest.NewUnstartedServer(routes)
	server.Config.Protocols = &protocols
	server.Start()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func TestCallsAreUnaryIfAProxyRefusesSessions(t *testing.T) {
	t.Parallel()
	for _, refusal := range []int{http.StatusNotFound, http.StatusForbidden} {
		ctx := t.Context()
		c := startCluster(t, 1, "")
		client := c.connect(groupcache.Config{Address: withoutSessions(t, c.nodes[0].ip+":"+c.port, refusal)})
		users := usersOf(client).WithNearCache(nearBytes)

		// The client does not know the node's clock yet. Neither the repeat nor the Set may need it.
		call(users.Get(ctx, "k")).returns(t, "k#1")
		is(t, users.Remove(canceled(), "k"), context.Canceled)
		awaitRepeats(t, client)
		call(users.Get(ctx, "k")).returns(t, "k#2")
		other := c.newClient(groupcache.Config{Address: withoutSessions(t, c.nodes[0].ip+":"+c.port, refusal)})
		ok(t, notesOf(other).Set(ctx, "k", "kept"))
		is(t, notesOf(client).Remove(canceled(), "k"), context.Canceled)
		awaitRepeats(t, client)
		call(notesOf(client).Get(ctx, "k")).returns(t, "kept")

		// More slow reads than may be in flight hold up no write, and all are answered.
		release := c.source.hold("slow")
		var gets []<-chan outcome[map[string]string]
		for range 100 {
			gets = append(gets, inBackground(func() (map[string]string, error) { return users.GetMany(ctx, []string{"slow"}) }))
		}
		waitFor(t, "the load", func() bool { return c.source.loadsOf("slow") > 0 })
		ok(t, users.Set(ctx, "k", "new"))
		release()
		for _, get := range gets {
			equal(t, (<-get).succeeds(t)["slow"], "slow#1")
		}
		call(users.Get(ctx, "k")).returns(t, "new")

		call(rowsOf(client).GetOrLoad(ctx, "k", c.source.getter)).fails(t, errors.ErrUnsupported)
		call(rowsOf(client).WithFallback().GetOrLoad(ctx, "own", c.source.getter)).returns(t, "own#1")
		equal(t, client.Stats().Batches, 0)
	}
}

func TestWithoutSessionsAClientIsReadyOnlyIfANodeAcceptsItsToken(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, access, writeTokens(t))
	proxy := withoutSessions(t, c.nodes[0].ip+":"+c.port, http.StatusNotFound)
	ok(t, c.newClient(groupcache.Config{Address: proxy, Token: readerToken}).Ready(t.Context()))

	expectFailure := func(config groupcache.Config, kind error) {
		t.Helper()
		config.ReadTimeout = 50 * time.Millisecond
		client := c.newClient(config)
		defer client.Close()
		waitFor(t, kind.Error(), func() bool {
			return errors.Is(client.Ready(t.Context()), kind) && client.Stats().Connections == 0
		})
	}
	expectFailure(groupcache.Config{Address: proxy, Token: "wrong"}, groupcache.ErrUnauthenticated)

	listener := call(net.Listen("tcp", "127.0.0.1:0")).succeeds(t)
	otherServer := grpc.NewServer()
	go otherServer.Serve(listener)
	defer otherServer.Stop()
	expectFailure(groupcache.Config{Address: listener.Addr().String()}, errors.ErrUnsupported)
}
