// rueidis with Redis Cluster.

package main

import (
	"context"
	"errors"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	"groupcache.dev/benchmarks/launch"
)

const (
	redisSlots = 16384
	// What rueidis charges for an entry of this benchmark.
	rueidisEntryBytes = 500
)

// startRedisCluster also returns the addresses of the servers.
func startRedisCluster(count int, directory string) (launch.Servers, []string) {
	var s launch.Servers
	addresses := must(launch.FreeAddresses(launch.Loopback, count))
	ports := portsOf(addresses)
	busPorts := portsOf(must(launch.FreeAddresses(launch.Loopback, count)))
	for i, port := range ports {
		check(s.Start("redis-server", "--bind", launch.Loopback, "--port", port, "--cluster-port", busPorts[i],
			"--cluster-enabled", "yes", "--dir", directory, "--cluster-config-file", port+".conf", "--save", ""))
	}
	for i, port := range ports {
		first := strconv.Itoa(redisSlots * i / count)
		last := strconv.Itoa(redisSlots*(i+1)/count - 1)
		awaitReply(port, "OK", "cluster", "addslotsrange", first, last)
		awaitReply(port, "OK", "cluster", "meet", launch.Loopback, ports[0], busPorts[0])
	}
	for _, port := range ports {
		awaitReply(port, "cluster_state:ok", "cluster", "info")
	}
	return s, addresses
}

func portsOf(addresses []string) []string {
	var ports []string
	for _, address := range addresses {
		_, port, _ := strings.Cut(address, ":")
		ports = append(ports, port)
	}
	return ports
}

func startRedis(count int, directory string) system {
	s, addresses := startRedisCluster(count, directory)
	ctx := context.Background()
	plain := must(rueidis.NewClient(rueidis.ClientOption{InitAddress: addresses, DisableCache: true}))
	var sets rueidis.Commands
	for _, key := range keys {
		sets = append(sets, plain.B().Set().Key(key).Value(string(value)).Build())
	}
	for _, result := range plain.DoMulti(ctx, sets...) {
		check(result.Error())
	}
	return func(nearKeys int) client {
		if nearKeys > 0 {
			return cachingRueidis(s, addresses, nearKeys)
		}
		return client{name: "rueidis", servers: s, get: func(key string) (int, error) {
			data, err := plain.Do(ctx, plain.B().Get().Key(key).Build()).AsBytes()
			return len(data), err
		}}
	}
}

func cachingRueidis(s launch.Servers, addresses []string, nearKeys int) client {
	size := nearKeys * rueidisEntryBytes / len(addresses)
	r := must(rueidis.NewClient(rueidis.ClientOption{InitAddress: addresses, CacheSizeEachConn: size}))
	var hits atomic.Int64
	return client{name: "rueidis", servers: s, nearHits: hits.Load, get: func(key string) (int, error) {
		result := r.DoCache(context.Background(), r.B().Get().Key(key).Cache(), time.Hour)
		if result.IsCacheHit() {
			hits.Add(1)
		}
		data, err := result.AsBytes()
		return len(data), err
	}}
}

func awaitReply(port, want string, command ...string) {
	waitFor("Redis", func() error {
		reply, err := exec.Command("redis-cli", append([]string{"-h", launch.Loopback, "-p", port}, command...)...).Output()
		if err == nil && !strings.Contains(string(reply), want) {
			return errors.New(string(reply))
		}
		return err
	})
}
