// Command client reads a user through the cache, and then invalidates it: client ADDRESS KEY.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"example/channel"
	groupcachev1 "example/generated/groupcache/v1"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: client ADDRESS KEY")
	}
	if err := run(context.Background(), os.Args[1], []byte(os.Args[2])); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, address string, key []byte) error {
	connection, err := channel.Open(address)
	if err != nil {
		return err
	}
	defer connection.Close()
	cache := groupcachev1.NewCacheServiceClient(connection)

	response, err := cache.Get(ctx, &groupcachev1.GetRequest{Group: "users", Key: key})
	if err != nil {
		return err
	}
	// A missing key is a result, not an error.
	if response.GetNotFound() != nil {
		fmt.Println("not found")
	} else {
		fmt.Println(string(response.GetValue()))
	}

	// Call Remove after you change the user in your database.
	_, err = cache.Remove(ctx, &groupcachev1.RemoveRequest{Group: "users", Key: key})
	return err
}
