// Nodes without the Session stream.

//go:build linux

package integration

import (
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/internal/cachepb"
)

// withoutSessions returns the address of a proxy that does not allow Session streams.
func withoutSessions(c *cluster) string {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.nodes[0].ip + ":" + c.port})
	proxy.Transport = &http.Transport{Protocols: &protocols}
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	routes := http.NewServeMux()
	routes.Handle("/"+cachepb.Service+"/", proxy)
	server := httptest.NewUnstartedServer(routes)
	server.Config.Protocols = &protocols
	server.Start()
	c.t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func TestAnOlderNodeServesReadsOverBatch(t *testing.T) {
	c := startCluster(t, 1, "")
	client := c.connect(groupcache.Config{Address: withoutSessions(c)})
	checkSlowLoads(t, c, usersOf(client).WithNearCache(nearBytes))
	call(rowsOf(client).GetOrLoad(t.Context(), "k", c.source.getter)).fails(t, errors.ErrUnsupported)
	call(rowsOf(client).WithFallback().GetOrLoad(t.Context(), "k", c.source.getter)).returns(t, "k#1")
}
