// The driver of Go. driver.go has the protocol.

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	groupcache "groupcache.example/client/go"
)

type record struct {
	ID    int      `json:"id"`
	Name  string   `json:"name"`
	Email string   `json:"email"`
	Roles []string `json:"roles"`
	City  string   `json:"city"`
	Note  string   `json:"note"`
}

type source struct {
	records   int
	noteBytes int
	loads     atomic.Int64
}

func (s *source) load(id string) []record {
	s.loads.Add(1)
	records := make([]record, s.records)
	for i := range records {
		records[i] = record{must(strconv.Atoi(id)), "user " + id, "user" + id + "@example.com",
			[]string{"reader", "writer"}, "Lisbon", strings.Repeat("n", s.noteBytes)}
	}
	return records
}

func (s *source) verify(id string, found []record) {
	if len(found) != s.records || found[0].ID != must(strconv.Atoi(id)) || len(found[0].Note) != s.noteBytes {
		log.Fatalf("wrong value for %s", id)
	}
}

type cachedFunction struct {
	get    func(id string) []record
	batch  func(ids []string) map[string][]record
	remove func(id string)
}

func withNodes(s *source, name, address string) cachedFunction {
	type loaded = groupcache.Loaded[[]record]
	ctx := context.Background()
	client := must(groupcache.New(groupcache.Config{Address: address, ReadTimeout: time.Minute, WriteTimeout: time.Minute}))
	group := groupcache.NewGroup(client, name, groupcache.JSON[[]record]())
	if name == nearGroup {
		group = group.WithNearCache(32 << 20)
	}
	load := func(_ context.Context, id string) (loaded, error) { return loaded{Value: s.load(id)}, nil }
	loadMany := func(_ context.Context, ids []string) (map[string]loaded, error) {
		values := make(map[string]loaded)
		for _, id := range ids {
			values[id] = loaded{Value: s.load(id)}
		}
		return values, nil
	}
	return cachedFunction{
		get:    func(id string) []record { return must(group.GetOrLoad(ctx, id, load)) },
		batch:  func(ids []string) map[string][]record { return must(group.GetOrLoadMany(ctx, ids, loadMany)) },
		remove: func(id string) { check(group.Remove(ctx, id)) },
	}
}

func withRedis(s *source, address string) cachedFunction {
	ctx := context.Background()
	redis := must(rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{address}, DisableCache: true}))
	decodeOrLoad := func(id string, reply rueidis.RedisMessage) (records []record) {
		if !reply.IsNil() {
			check(reply.DecodeJSON(&records))
			return records
		}
		records = s.load(id)
		value := rueidis.BinaryString(must(json.Marshal(records)))
		check(redis.Do(ctx, redis.B().Set().Key(id).Value(value).Ex(time.Hour).Build()).Error())
		return records
	}
	return cachedFunction{
		get: func(id string) []record {
			reply, err := redis.Do(ctx, redis.B().Get().Key(id).Build()).ToMessage()
			if !rueidis.IsRedisNil(err) {
				check(err)
			}
			return decodeOrLoad(id, reply)
		},
		batch: func(ids []string) map[string][]record {
			values := make(map[string][]record, len(ids))
			for i, reply := range must(redis.Do(ctx, redis.B().Mget().Key(ids...).Build()).ToArray()) {
				values[ids[i]] = decodeOrLoad(ids[i], reply)
			}
			return values
		},
		remove: func(id string) { check(redis.Do(ctx, redis.B().Del().Key(id).Build()).Error()) },
	}
}

func runGoDriver(cache, address string) {
	s := new(source)
	var function cachedFunction
	if cache == redisCache {
		function = withRedis(s, address)
	} else {
		function = withNodes(s, cache, address)
	}
	input := bufio.NewReader(os.Stdin)
	for {
		words := strings.Fields(must(input.ReadString('\n')))
		s.records = must(strconv.Atoi(words[2]))
		s.noteBytes = must(strconv.Atoi(words[3]))
		fmt.Println("ready")
		must(input.ReadString('\n'))
		function.run(s, words[0], must(strconv.Atoi(words[1])), words[4:])
		fmt.Println(s.loads.Swap(0))
	}
}

func (f cachedFunction) run(s *source, call string, callers int, ids []string) {
	if call == "batch" {
		for batch := range slices.Chunk(ids, batchKeys) {
			values := f.batch(batch)
			for _, id := range batch {
				s.verify(id, values[id])
			}
		}
		return
	}
	var running sync.WaitGroup
	for caller := range callers {
		running.Go(func() {
			for i := caller; i < len(ids); i += callers {
				if call == "remove" {
					f.remove(ids[i])
				} else {
					s.verify(ids[i], f.get(ids[i]))
				}
			}
		})
	}
	running.Wait()
}
