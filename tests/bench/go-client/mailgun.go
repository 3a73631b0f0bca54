// mailgun/groupcache. The calling process owns no keys, so its hot cache is a near cache.

package main

import (
	"context"
	"errors"
	"net/http"
	"os"
	"time"

	"github.com/mailgun/groupcache/v2"

	"groupcache.dev/benchmarks/launch"
)

func startMailgun(count int) system {
	var s launch.Servers
	peers := must(launch.FreeAddresses(launch.Loopback, count))
	for _, peer := range peers {
		check(s.Start(must(os.Executable()), append([]string{"-mailgun-peer", peer}, peers...)...))
		check(launch.AwaitListener(peer))
	}
	newPool("", peers)
	refuse := func(context.Context, string, groupcache.Sink) error { return errors.New("the owner did not respond") }
	return func(nearKeys int) client {
		groupcache.DeregisterGroup("bench")
		group := groupcache.NewGroup("bench", int64(nearKeys*(len(keys[0])+valueBytes)), groupcache.GetterFunc(refuse))
		return client{name: "mailgun", servers: s, nearHits: group.Stats.CacheHits.Get, get: func(key string) (int, error) {
			var data []byte
			err := group.Get(context.Background(), key, groupcache.AllocatingByteSliceSink(&data))
			return len(data), err
		}}
	}
}

func serveMailgun(self string, peers []string) error {
	load := func(_ context.Context, _ string, sink groupcache.Sink) error {
		return sink.SetBytes(value, time.Time{})
	}
	groupcache.NewGroup("bench", 64<<20, groupcache.GetterFunc(load))
	return http.ListenAndServe(self, newPool(self, peers))
}

func newPool(self string, peers []string) *groupcache.HTTPPool {
	// With the default of two idle connections, most Gets would open a new one.
	transport := &http.Transport{MaxIdleConnsPerHost: callers}
	options := groupcache.HTTPPoolOptions{Transport: func(context.Context) http.RoundTripper { return transport }}
	pool := groupcache.NewHTTPPoolOpts("http://"+self, &options)
	var urls []string
	for _, peer := range peers {
		urls = append(urls, "http://"+peer)
	}
	pool.Set(urls...)
	return pool
}
