// The nodes and the Redis server.

package main

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"groupcache.dev/benchmarks/launch"
)

// The first argument of a driver. The other two are groups.
const (
	redisCache = "redis"
	plainGroup = "plain"
	nearGroup  = "near"
)

// The groups have room for all entries of a run, because an eviction would fail it.
const configuration = `
resources: { limits: { memory: 2Gi } }
access: { secretName: tokens, tokens: [{ name: bench, verbs: [Get, Set, Remove] }] }
groups:
  - { name: plain, loader: Caller, maxBytes: 1Gi, ttlSeconds: 3600, loadTimeoutMilliseconds: 30000 }
  - { name: near, loader: Caller, maxBytes: 64Mi, ttlSeconds: 3600, loadTimeoutMilliseconds: 30000, nearCache: Leased }
`

// A backend is the servers of one cache.
type backend struct {
	servers launch.Servers
	address string
	// The cores that the servers use without calls. That of Redis is negligible.
	idle float64
}

type cluster struct {
	directory    string
	addresses    launch.Nodes
	directWrites bool
	nodes        backend
	redis        backend
}

func startCluster(binary string, size int, directWrites bool) *cluster {
	c := &cluster{directory: must(os.MkdirTemp("", "functions")), directWrites: directWrites}
	token := rand.Text()
	tokens := filepath.Join(c.directory, "tokens")
	check(os.Mkdir(tokens, 0o700))
	check(os.WriteFile(filepath.Join(tokens, "bench"), []byte(token), 0o600))
	// The drivers inherit it.
	check(os.Setenv("GROUPCACHE_TOKEN", token))

	config := configuration
	if !directWrites {
		config += "invalidation: { directWrites: Disabled }\n"
	}
	c.addresses = must(launch.PrepareNodes(size, launch.Loopback, c.directory, config))
	c.nodes.servers = must(c.addresses.Start(binary, launch.Joined, "--token-dir="+tokens))
	c.nodes.address = strings.Join(c.addresses.Data, ",")

	c.redis.address = must(launch.FreeAddresses(launch.Loopback, 1))[0]
	host, port, _ := strings.Cut(c.redis.address, ":")
	check(c.redis.servers.Start("redis-server", "--bind", host, "--port", port, "--dir", c.directory, "--save", ""))
	check(launch.AwaitListener(c.redis.address))
	check(c.addresses.AwaitCaching())
	return c
}

// settle waits for direct writes, and then measures the idle nodes, once.
func (c *cluster) settle(sampleTime time.Duration) {
	if c.directWrites {
		check(c.addresses.AwaitGauge(launch.DirectWritesGauge, 1))
	}
	if c.nodes.idle == 0 {
		c.nodes.idle = idleCores(c.nodes.servers, sampleTime)
	}
}

// idleCores returns the lowest of several samples, because work that earlier calls have left is not idle time.
func idleCores(servers launch.Servers, sampleTime time.Duration) float64 {
	var samples []float64
	for range 3 {
		start := time.Now()
		before := must(servers.CPUTime())
		time.Sleep(sampleTime)
		samples = append(samples, (must(servers.CPUTime())-before).Seconds()/time.Since(start).Seconds())
	}
	return slices.Min(samples)
}

func (c *cluster) stop() {
	c.nodes.servers.Stop()
	c.redis.servers.Stop()
	check(os.RemoveAll(c.directory))
}
