package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/redis/rueidis"
)

// readWithRueidis answers lines such as "Do KEY" and "DoCache KEY". Without options, it tracks keys with OPTIN.
func readWithRueidis(address string, trackingOptions []string) error {
	options := rueidis.ClientOption{InitAddress: []string{address}}
	if len(trackingOptions) > 0 {
		options.ClientTrackingOptions = trackingOptions
	}
	client, err := rueidis.NewClient(options)
	if err != nil {
		return err
	}
	defer client.Close()
	return answerLines(func(line string) (any, error) {
		method, key, _ := strings.Cut(line, " ")
		if method == "Do" {
			return client.Do(context.Background(), client.B().Get().Key(key).Build()).ToString()
		}
		result := client.DoCache(context.Background(), client.B().Get().Key(key).Cache(), time.Hour)
		value, err := result.ToString()
		if result.IsCacheHit() {
			return fmt.Sprintf("%s (cached)", value), err
		}
		return value, err
	})
}
