// The examples of the API documentation. They run against the fake.

package groupcache_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/groupcachetest"
)

type User struct {
	Name string `json:"name"`
}

func loadUser(_ context.Context, key string) (groupcachetest.Value, error) {
	switch key {
	case "ada":
		return groupcachetest.Value{Data: []byte(`{"name": "Ada Lovelace"}`), Tags: []string{"team:1"}}, nil
	case "grace":
		return groupcachetest.Value{}, errors.New("the database is down")
	}
	return groupcachetest.Value{}, groupcache.ErrNotFound
}

func Example() {
	// In production, the client comes from groupcache.New.
	fake := groupcachetest.New(groupcachetest.Group{Name: "users", Loader: loadUser})
	defer fake.Close()
	users := groupcache.NewGroup(fake.Client(), "users", groupcache.JSON[User]())

	for _, key := range []string{"ada", "nobody"} {
		user, err := users.Get(context.Background(), key)
		switch {
		case errors.Is(err, groupcache.ErrNotFound):
			fmt.Println("no such user:", key)
		case err != nil:
			log.Fatal(err)
		default:
			fmt.Println(user.Name)
		}
	}
	// Output:
	// Ada Lovelace
	// no such user: nobody
}

func ExampleGroup_GetMany() {
	fake := groupcachetest.New(groupcachetest.Group{Name: "users", Loader: loadUser})
	defer fake.Close()
	users := groupcache.NewGroup(fake.Client(), "users", groupcache.JSON[User]())

	found, err := users.GetMany(context.Background(), []string{"ada", "grace", "nobody"})
	fmt.Println(found)
	if failed, ok := errors.AsType[groupcache.KeyErrors](err); ok {
		fmt.Println(failed["grace"])
	}
	// Output:
	// map[ada:{Ada Lovelace}]
	// groupcache: loader users: the database is down
}

func ExampleGroup_RemoveTags() {
	fake := groupcachetest.New(groupcachetest.Group{Name: "users", Loader: loadUser})
	defer fake.Close()
	users := groupcache.NewGroup(fake.Client(), "users", groupcache.JSON[User]())
	ctx := context.Background()

	if err := users.Set(ctx, "ada", User{Name: "Ada Byron"}, groupcache.WithTags("team:1")); err != nil {
		log.Fatal(err)
	}
	fmt.Println(users.Get(ctx, "ada"))
	if err := users.RemoveTags(ctx, "team:1"); err != nil {
		log.Fatal(err)
	}
	fmt.Println(users.Get(ctx, "ada"))
	// Output:
	// {Ada Byron} <nil>
	// {Ada Lovelace} <nil>
}

// A rate limit of two requests per minute.
func ExampleGroup_Add() {
	fake := groupcachetest.New(groupcachetest.Group{Name: "limits"})
	defer fake.Close()
	limits := groupcache.NewGroup(fake.Client(), "limits", groupcache.JSON[int64]())

	for range 3 {
		requests, err := limits.Add(context.Background(), "ada", 1, groupcache.WithTTL(time.Minute))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("allowed:", requests <= 2)
	}
	// Output:
	// allowed: true
	// allowed: true
	// allowed: false
}

func ExampleGroup_CompareAndSet() {
	fake := groupcachetest.New(groupcachetest.Group{Name: "carts"})
	defer fake.Close()
	carts := groupcache.NewGroup(fake.Client(), "carts", groupcache.JSON[[]string]())
	ctx := context.Background()

	if err := carts.Set(ctx, "ada", []string{"cake"}); err != nil {
		log.Fatal(err)
	}
	for stored := false; !stored; {
		cart, err := carts.GetEntry(ctx, "ada")
		if err != nil {
			log.Fatal(err)
		}
		stored, err = carts.CompareAndSet(ctx, "ada", cart.ETag, append(cart.Value, "tea"))
		if err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(carts.Get(ctx, "ada"))
	// Output: [cake tea] <nil>
}
