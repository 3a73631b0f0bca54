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

func ExampleGroup_GetOrLoad() {
	fake := groupcachetest.New(groupcachetest.Group{Name: "users", CallerLoads: true})
	defer fake.Close()
	users := groupcache.NewGroup(fake.Client(), "users", groupcache.JSON[User]())

	load := func(ctx context.Context, key string) (groupcache.Loaded[User], error) {
		fmt.Println("loading", key)
		return groupcache.Loaded[User]{Value: User{Name: "Ada Lovelace"}, TTL: time.Hour, Tags: []string{"team:1"}}, nil
	}
	fmt.Println(users.GetOrLoad(context.Background(), "ada", load))
	fmt.Println(users.GetOrLoad(context.Background(), "ada", load))
	// Output:
	// loading ada
	// {Ada Lovelace} <nil>
	// {Ada Lovelace} <nil>
}

func ExampleGroup_GetOrLoadMany() {
	fake := groupcachetest.New(groupcachetest.Group{Name: "names", CallerLoads: true})
	defer fake.Close()
	names := groupcache.NewGroup(fake.Client(), "names", groupcache.String())
	ctx := context.Background()

	if err := names.Set(ctx, "ada", "Lovelace"); err != nil {
		log.Fatal(err)
	}
	load := func(ctx context.Context, keys []string) (map[string]groupcache.Loaded[string], error) {
		fmt.Println("loading", keys)
		return map[string]groupcache.Loaded[string]{"grace": {Value: "Hopper"}}, nil
	}
	fmt.Println(names.GetOrLoadMany(ctx, []string{"ada", "grace", "nobody"}, load))
	// Output:
	// loading [grace nobody]
	// map[ada:Lovelace grace:Hopper] <nil>
}

func ExampleGroup_WithNearCache() {
	fake := groupcachetest.New(groupcachetest.Group{Name: "users", Loader: loadUser})
	defer fake.Close()
	users := groupcache.NewGroup(fake.Client(), "users", groupcache.JSON[User]()).WithNearCache(64 << 20)
	ctx := context.Background()

	fmt.Println(users.Get(ctx, "ada"))
	fmt.Println(users.Get(ctx, "ada"))
	// The effect is the same if another process calls Set.
	if err := users.Set(ctx, "ada", User{Name: "Ada Byron"}); err != nil {
		log.Fatal(err)
	}
	fmt.Println(users.Get(ctx, "ada"))
	fmt.Println("near hits:", users.Stats().NearHits)
	// Output:
	// {Ada Lovelace} <nil>
	// {Ada Lovelace} <nil>
	// {Ada Byron} <nil>
	// near hits: 1
}

func ExampleGroup_WithFallback() {
	fake := groupcachetest.New(groupcachetest.Group{Name: "names", CallerLoads: true})
	defer fake.Close()
	names := groupcache.NewGroup(fake.Client(), "names", groupcache.String()).WithFallback()

	fake.SetUnavailable(true)
	fmt.Println(names.GetOrLoad(context.Background(), "ada", func(context.Context, string) (groupcache.Loaded[string], error) {
		return groupcache.Loaded[string]{Value: "Lovelace"}, nil
	}))
	// Output: Lovelace <nil>
}

func findUser(_ context.Context, id string) (User, error) {
	return User{Name: id}, nil
}

// This example needs a cluster whose group has `loader: Caller` and `nearCache: Leased`.
func ExampleNew() {
	ctx := context.Background()

	client, err := groupcache.New(groupcache.Config{Address: "users:8080"})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	users := groupcache.NewGroup(client, "users", groupcache.JSON[User]()).WithNearCache(64 << 20)
	user, err := users.GetOrLoad(ctx, "ada", func(ctx context.Context, id string) (groupcache.Loaded[User], error) {
		user, err := findUser(ctx, id) // runs once, however many processes ask
		return groupcache.Loaded[User]{Value: user, TTL: time.Hour}, err
	})

	fmt.Println(user, err)
}
