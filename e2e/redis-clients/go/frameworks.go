package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redis/cache/v9"
	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

// checkCaches uses the caches, locks and rate limiters that applications put on top of Redis, in a key-value group.
func checkCaches(address string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := checkRueidis(ctx, address); err != nil {
		return fmt.Errorf("rueidis: %w", err)
	}
	if err := checkGoRedisCache(ctx, address); err != nil {
		return fmt.Errorf("go-redis/cache: %w", err)
	}
	client := redis.NewClient(&redis.Options{Addr: address})
	defer func() { _ = client.Close() }()
	if err := checkRedislock(ctx, client); err != nil {
		return fmt.Errorf("redislock: %w", err)
	}
	if err := checkRedisRate(ctx, client); err != nil {
		return fmt.Errorf("redis_rate: %w", err)
	}
	return nil
}

// checkRueidis reads a key from the client's memory until another client changes it.
func checkRueidis(ctx context.Context, address string) error {
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{address}})
	if err != nil {
		return err
	}
	defer client.Close()
	other := redis.NewClient(&redis.Options{Addr: address})
	defer func() { _ = other.Close() }()
	if err := other.Set(ctx, "tracked", "1", time.Minute).Err(); err != nil {
		return err
	}
	read := func() rueidis.RedisResult {
		return client.DoCache(ctx, client.B().Get().Key("tracked").Cache(), time.Minute)
	}
	if value, err := read().ToString(); err != nil || value != "1" {
		return fmt.Errorf("the first read: %q, %w", value, err)
	}
	if !read().IsCacheHit() {
		return errors.New("the second read was no hit")
	}
	if err := other.Set(ctx, "tracked", "2", time.Minute).Err(); err != nil {
		return err
	}
	for {
		value, err := read().ToString()
		if err != nil {
			return err
		}
		if value == "2" {
			return nil
		}
		time.Sleep(time.Millisecond)
	}
}

func checkGoRedisCache(ctx context.Context, address string) error {
	client := redis.NewClient(&redis.Options{Addr: address})
	defer func() { _ = client.Close() }()
	values := cache.New(&cache.Options{Redis: client, LocalCache: cache.NewTinyLFU(10, time.Minute)})
	var value string
	item := &cache.Item{Ctx: ctx, Key: "item", Value: &value, TTL: time.Minute, Do: func(*cache.Item) (any, error) {
		return "computed", nil
	}}
	for range 2 {
		if err := values.Once(item); err != nil || value != "computed" {
			return fmt.Errorf("Once: %q, %w", value, err)
		}
	}
	if err := values.Set(&cache.Item{Ctx: ctx, Key: "new", Value: 1, SetNX: true, TTL: time.Minute}); err != nil {
		return err
	}
	if !values.Exists(ctx, "new") {
		return errors.New("a value that was set does not exist")
	}
	if err := values.Delete(ctx, "new"); err != nil {
		return err
	}
	if err := values.Get(ctx, "new", nil); !errors.Is(err, cache.ErrCacheMiss) {
		return fmt.Errorf("Get of a deleted key: %w", err)
	}
	return nil
}

func checkRedislock(ctx context.Context, client *redis.Client) error {
	for range 2 {
		lock, err := redislock.Obtain(ctx, client, "job", time.Minute, nil)
		if err != nil {
			return err
		}
		if _, err := redislock.Obtain(ctx, client, "job", time.Minute, nil); !errors.Is(err, redislock.ErrNotObtained) {
			return fmt.Errorf("a second holder: %w", err)
		}
		if err := lock.Refresh(ctx, time.Hour, nil); err != nil {
			return err
		}
		if ttl, err := lock.TTL(ctx); err != nil || ttl <= time.Minute {
			return fmt.Errorf("TTL after Refresh: %v, %w", ttl, err)
		}
		if err := lock.Release(ctx); err != nil {
			return err
		}
	}
	return nil
}

func checkRedisRate(ctx context.Context, client *redis.Client) error {
	limiter, allowed := redis_rate.NewLimiter(client), 0
	for range 10 {
		result, err := limiter.Allow(ctx, "user", redis_rate.PerHour(4))
		if err != nil {
			return err
		}
		allowed += result.Allowed
	}
	if allowed != 4 {
		return fmt.Errorf("%d calls were allowed instead of 4", allowed)
	}
	return nil
}
