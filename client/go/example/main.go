// Command example reads a user through the cache, and then invalidates it.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"

	groupcache "groupcache.example/client/go"
)

func main() {
	cache := flag.String("cache", "127.0.0.1:8080", "the address of the cache")
	listen := flag.String("listen", "127.0.0.1:9000", "the address at which the nodes call the loader")
	flag.Parse()

	// What was the getter is a handler that the nodes call.
	http.HandleFunc("GET /users/{id}", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "the user "+r.PathValue("id")) // from the database
	})
	listener, err := net.Listen("tcp", *listen)
	if err != nil {
		log.Fatal(err)
	}
	go func() { log.Fatal(http.Serve(listener, nil)) }()

	client, err := groupcache.New(groupcache.Config{Address: *cache})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	users := groupcache.NewGroup(client, "users", groupcache.String())

	ctx := context.Background()
	user, err := users.Get(ctx, "7")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(user)

	// Call Remove after you change the user in the database.
	if err := users.Remove(ctx, "7"); err != nil {
		log.Fatal(err)
	}
}
