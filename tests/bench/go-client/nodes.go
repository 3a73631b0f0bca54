// The Go client with cache nodes.

package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"groupcache.dev/benchmarks/launch"

	groupcache "groupcache.example/client/go"
)

const configuration = `
resources: { limits: { memory: 512Mi } }
groups: [{ name: bench, maxBytes: 64Mi, ttlSeconds: 3600, loader: Caller, nearCache: Leased }]
`

func load(context.Context, string) (groupcache.Loaded[[]byte], error) {
	return groupcache.Loaded[[]byte]{Value: value}, nil
}

// A cluster has cached all keys.
type cluster struct {
	servers launch.Servers
	address string
	// The size of a key and its value in a near cache.
	entryBytes int64
}

type nodeProcesses struct {
	launch.Nodes
	servers launch.Servers
}

func launchNodes(binary string, count int, directory, config string, membership launch.Membership) nodeProcesses {
	nodes := must(launch.PrepareNodes(count, launch.Loopback, directory, config))
	return nodeProcesses{Nodes: nodes, servers: must(nodes.Start(binary, membership))}
}

func startNodes(binary string, count int, directory string) cluster {
	nodes := launchNodes(binary, count, directory, configuration, launch.Static)
	address := strings.Join(nodes.Data, ",")
	c := connect(address)
	defer c.Close()
	entryBytes := fill(groupcache.NewGroup(c, "bench", groupcache.Bytes()).WithNearCache(64 << 20))
	return cluster{servers: nodes.servers, address: address, entryBytes: entryBytes}
}

func connect(address string) *groupcache.Client {
	return must(groupcache.New(groupcache.Config{Address: address, ReadTimeout: 30 * time.Second}))
}

func (nodes cluster) system() system {
	var c *groupcache.Client
	return func(nearKeys int) client {
		if c != nil {
			check(c.Close())
		}
		c = connect(nodes.address)
		return clientOf(c, int64(nearKeys)*nodes.entryBytes, nodes.servers)
	}
}

func clientOf(c *groupcache.Client, nearBytes int64, s launch.Servers) client {
	group := groupcache.NewGroup(c, "bench", groupcache.Bytes()).WithNearCache(nearBytes)
	nearHits := func() int64 { return int64(group.Stats().NearHits) }
	return client{name: "this", servers: s, nearHits: nearHits, get: func(key string) (int, error) {
		data, err := group.GetOrLoad(context.Background(), key, load)
		return len(data), err
	}}
}

// fill waits until the nodes cache and lend all keys, and returns the size of one in a near cache.
func fill(group *groupcache.Group[[]byte]) (entryBytes int64) {
	loadAll := func(_ context.Context, keys []string) (map[string]groupcache.Loaded[[]byte], error) {
		values := make(map[string]groupcache.Loaded[[]byte])
		for _, key := range keys {
			values[key] = groupcache.Loaded[[]byte]{Value: value}
		}
		return values, nil
	}
	waitFor("the nodes", func() error {
		if _, err := group.GetOrLoadMany(context.Background(), keys, loadAll); err != nil {
			return err
		}
		if lent := group.NearCacheStats().Entries; lent < keyCount {
			return fmt.Errorf("they have lent %d of %d keys", lent, keyCount)
		}
		return nil
	})
	return group.NearCacheStats().Bytes / keyCount
}
