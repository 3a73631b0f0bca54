package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

// incrementWithGoRedis has the settings of docs/redis.md.
func incrementWithGoRedis(address string) error {
	client := redis.NewClient(&redis.Options{Addr: address, ReadTimeout: 10 * time.Second, MaxRetries: -1})
	defer func() { _ = client.Close() }()
	return answerLines(func(key string) (any, error) {
		return client.Incr(context.Background(), key).Result()
	})
}

// incrementWithRueidis has the default settings.
func incrementWithRueidis(address string) error {
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{address}})
	if err != nil {
		return err
	}
	defer client.Close()
	return answerLines(func(key string) (any, error) {
		return client.Do(context.Background(), client.B().Incr().Key(key).Build()).AsInt64()
	})
}

// answerLines calls a function with each line of the input, and prints the result.
func answerLines(call func(line string) (any, error)) error {
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		if result, err := call(input.Text()); err != nil {
			fmt.Println("error:", err)
		} else {
			fmt.Println(result)
		}
	}
	return input.Err()
}
