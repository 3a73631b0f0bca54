// The Go client with cache nodes.

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	groupcache "groupcache.example/client/go"
)

const configuration = `
resources: { limits: { memory: 512Mi } }
groups: [{ name: bench, maxBytes: 64Mi, ttlSeconds: 3600, loader: Caller, nearCache: Leased }]
`

func load(context.Context, string) (groupcache.Loaded[[]byte], error) {
	return groupcache.Loaded[[]byte]{Value: value}, nil
}

func startNodes(binary string, count int, directory string) system {
	file := filepath.Join(directory, "cache.yaml")
	check(os.WriteFile(file, []byte(configuration), 0o600))
	data := addressesOf(freePorts(count))
	cluster := addressesOf(freePorts(count))
	admin := addressesOf(freePorts(count))
	var members []string
	for i, address := range cluster {
		members = append(members, fmt.Sprintf("cache-%d=%s", i, address))
	}
	s := new(servers)
	for i := range count {
		s.start(binary, fmt.Sprint("--name=cache-", i), "--members="+strings.Join(members, ","), "--config="+file,
			"--data-address="+data[i], "--cluster-address="+cluster[i], "--admin-address="+admin[i], "--log=error")
	}

	config := groupcache.Config{Address: strings.Join(data, ","), ReadTimeout: 30 * time.Second}
	c := must(groupcache.New(config))
	entryBytes := fill(groupcache.NewGroup(c, "bench", groupcache.Bytes()).WithNearCache(64 << 20))
	return func(nearKeys int) client {
		check(c.Close())
		c = must(groupcache.New(config))
		group := groupcache.NewGroup(c, "bench", groupcache.Bytes()).WithNearCache(int64(nearKeys) * entryBytes)
		nearHits := func() int64 { return int64(group.Stats().NearHits) }
		return client{name: "this", servers: s, nearHits: nearHits, get: func(key string) (int, error) {
			data, err := group.GetOrLoad(context.Background(), key, load)
			return len(data), err
		}}
	}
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
