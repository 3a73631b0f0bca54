// Uses a Redis client as a Go application does: connects, pipelines, and handles errors.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		log.Fatal(err)
	}
}

func run(address string, arguments []string) error {
	if len(arguments) == 0 {
		return checkVersions(address)
	}
	switch arguments[0] {
	case "caches":
		if err := checkCaches(address); err != nil {
			return err
		}
		fmt.Println("ok")
		return nil
	case "go-redis":
		return incrementWithGoRedis(address)
	case "rueidis":
		return incrementWithRueidis(address)
	case "tracking":
		return readWithRueidis(address, arguments[1:])
	default:
		return fmt.Errorf("unknown mode %q", arguments[0])
	}
}

func checkVersions(address string) error {
	for _, version := range []int{2, 3} {
		if err := check(version, address); err != nil {
			return fmt.Errorf("RESP%d: %w", version, err)
		}
	}
	fmt.Println("ok")
	return nil
}

func check(version int, address string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	client := redis.NewClient(&redis.Options{Addr: address, Protocol: version})
	defer func() { _ = client.Close() }()
	if value, err := client.Get(ctx, "names:a").Result(); err != nil || value != "a" {
		return fmt.Errorf("GET: %q, %w", value, err)
	}
	if _, err := client.Get(ctx, "names:none").Result(); !errors.Is(err, redis.Nil) {
		return fmt.Errorf("GET of a missing key: %w", err)
	}
	if err := client.Set(ctx, "names:go", "\x00\r\n", time.Minute).Err(); err != nil {
		return fmt.Errorf("SET: %w", err)
	}
	if value, err := client.Get(ctx, "names:go").Result(); err != nil || value != "\x00\r\n" {
		return fmt.Errorf("GET after SET: %q, %w", value, err)
	}
	if gone, err := client.Del(ctx, "names:go").Result(); err != nil || gone != 1 {
		return fmt.Errorf("DEL: %d, %w", gone, err)
	}
	answers, err := client.Pipelined(ctx, func(pipe redis.Pipeliner) error {
		for number := range 100 {
			pipe.Get(ctx, "names:"+strconv.Itoa(number))
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("pipeline: %w", err)
	}
	for number, answer := range answers {
		if value := answer.(*redis.StringCmd).Val(); value != strconv.Itoa(number) {
			return fmt.Errorf("answer %d of a pipeline is %q", number, value)
		}
	}
	if err := client.Get(ctx, "names:fail").Err(); err == nil || errors.Is(err, redis.Nil) {
		return fmt.Errorf("a failed load was answered with %w", err)
	}
	if client.Incr(ctx, "names:a").Err() == nil {
		return errors.New("INCR was answered")
	}
	return nil
}
