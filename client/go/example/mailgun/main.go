// Command mailgun was written for mailgun/groupcache. Only its import and its set-up have changed.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"time"

	groupcache "groupcache.example/client/go/mailgun" // was "github.com/mailgun/groupcache/v2"
)

var users = groupcache.NewGroup("users", 64<<20, groupcache.GetterFunc(
	func(ctx context.Context, id string, dest groupcache.Sink) error {
		return dest.SetString("the user "+id, time.Now().Add(time.Minute)) // from the database
	},
))

func main() {
	cache := flag.String("cache", cmp.Or(os.Getenv("GROUPCACHE_ADDRESS"), "127.0.0.1:8080"), "the address of the cache")
	flag.Parse()

	// This replaces NewHTTPPool, its HTTP server and the discovery of peers.
	client, err := groupcache.Connect(groupcache.Config{Address: *cache})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	var user string
	if err := users.Get(context.Background(), "7", groupcache.StringSink(&user)); err != nil {
		log.Fatal(err)
	}
	fmt.Println(user)
	if err := users.Remove(context.Background(), "7"); err != nil {
		log.Fatal(err)
	}
}
