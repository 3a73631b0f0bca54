// Command example reads a user through the cache, and then invalidates it.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"time"

	groupcache "groupcache.example/client/go"
)

func loadUser(ctx context.Context, id string) (groupcache.Loaded[string], error) {
	user := "the user " + id // from the database
	return groupcache.Loaded[string]{Value: user, TTL: time.Minute}, nil
}

func main() {
	cache := flag.String("cache", cmp.Or(os.Getenv("GROUPCACHE_ADDRESS"), "127.0.0.1:8080"), "the address of the cache")
	flag.Parse()
	ctx := context.Background()

	client, err := groupcache.New(groupcache.Config{Address: *cache})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	users := groupcache.NewGroup(client, "users", groupcache.String()).WithNearCache(64 << 20)

	// On a miss, one process calls loadUser for all. Later reads are served from this process's memory.
	user, err := users.GetOrLoad(ctx, "7", loadUser)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(user)

	// Call Remove after you change the user in the database.
	if err := users.Remove(ctx, "7"); err != nil {
		log.Fatal(err)
	}
}
