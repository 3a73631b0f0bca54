// Command driver turns lines on its standard input into calls, for the scenarios that all client libraries share.
// e2e/drivers/README.md describes the lines.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	groupcache "groupcache.example/client/go"
)

const (
	callTimeout    = 20 * time.Second
	connectTimeout = 5 * time.Second
	maxLineBytes   = 64 << 20
)

type loaded = groupcache.Loaded[string]

type driver struct {
	group    *groupcache.Group[string]
	fallback *groupcache.Group[string]
	numbers  *groupcache.Group[string]
	output   *log.Logger
	lastLoad atomic.Uint64
	// By id: the context.CancelFunc of each running command, and the chan []string of each waiting getter.
	commands sync.Map
	getters  sync.Map
}

// numberCodec is the codec of another build, which rejects other values.
type numberCodec struct{}

func (numberCodec) Marshal(value string) ([]byte, error) { return []byte(value), nil }

func (numberCodec) Unmarshal(data []byte) (string, error) {
	_, err := strconv.ParseInt(string(data), 10, 64)
	return string(data), err
}

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: driver ADDRESSES GROUP NEAR_BYTES")
	}
	nearBytes, err := strconv.ParseInt(os.Args[3], 10, 64)
	if err != nil {
		log.Fatal(err)
	}
	writeTimeout := callTimeout
	if millis, isSet := os.LookupEnv("WRITE_TIMEOUT_MS"); isSet {
		if writeTimeout, err = time.ParseDuration(millis + "ms"); err != nil {
			log.Fatal(err)
		}
	}
	client, err := groupcache.New(groupcache.Config{Address: os.Args[1], ReadTimeout: callTimeout, WriteTimeout: writeTimeout})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	nodes := strings.Count(os.Args[1], ",") + 1
	for start := time.Now(); client.Stats().Connections < nodes && time.Since(start) < connectTimeout; {
		time.Sleep(10 * time.Millisecond)
	}
	d := &driver{
		group:   groupcache.NewGroup(client, os.Args[2], groupcache.String()).WithNearCache(nearBytes),
		numbers: groupcache.NewGroup(client, os.Args[2], numberCodec{}).WithNearCache(nearBytes),
		output:  log.New(os.Stdout, "", 0),
	}
	d.fallback = d.group.WithFallback()
	d.output.Print("ready")
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, maxLineBytes)
	for lines.Scan() {
		words := strings.Split(lines.Text(), " ")
		d.dispatch(words[0], words[1], words[2:])
	}
	if err := lines.Err(); err != nil {
		log.Fatal(err)
	}
}

func (d *driver) dispatch(id, verb string, arguments []string) {
	switch verb {
	case "cancel":
		if cancel, ok := d.commands.Load(id); ok {
			cancel.(context.CancelFunc)()
		}
	case "loaded":
		if results, ok := d.getters.LoadAndDelete(id); ok {
			results.(chan []string) <- arguments
		}
	default:
		ctx, cancel := context.WithCancel(context.Background())
		d.commands.Store(id, cancel)
		go func() {
			defer cancel()
			defer d.commands.Delete(id)
			if words, err := d.call(ctx, verb, arguments); err != nil {
				d.output.Println(id, "error", strings.ReplaceAll(err.Error(), "\n", " "))
			} else {
				d.output.Print(strings.Join(append([]string{id, "ok"}, words...), " "))
			}
		}()
	}
}

func (d *driver) call(ctx context.Context, verb string, arguments []string) ([]string, error) {
	switch verb {
	case "get":
		return resultOf(d.group.GetOrLoad(ctx, arguments[0], d.loadOne))
	case "get-within":
		timeout, err := time.ParseDuration(arguments[1] + "ms")
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return resultOf(d.group.GetOrLoad(ctx, arguments[0], d.loadOne))
	case "get-or-fallback":
		return resultOf(d.fallback.GetOrLoad(ctx, arguments[0], d.loadOne))
	case "get-number":
		return resultOf(d.numbers.GetOrLoad(ctx, arguments[0], d.loadOne))
	case "read":
		return resultOf(d.group.Get(ctx, arguments[0]))
	case "put":
		ttl, err := time.ParseDuration(arguments[2] + "ms")
		if err != nil {
			return nil, err
		}
		return nil, d.group.Set(ctx, arguments[0], arguments[1], groupcache.WithTTL(ttl))
	case "add":
		amount, err := strconv.ParseInt(arguments[1], 10, 64)
		if err != nil {
			return nil, err
		}
		sum, err := d.group.Add(ctx, arguments[0], amount)
		return []string{fmt.Sprint(sum)}, err
	case "get-many":
		return d.getMany(ctx, arguments), nil
	case "set":
		return nil, d.group.Set(ctx, arguments[0], arguments[1], groupcache.WithTags("tag-"+arguments[0]))
	case "remove":
		return nil, d.group.Remove(ctx, arguments[0])
	case "remove-canceled":
		canceled, cancel := context.WithCancel(ctx)
		cancel()
		_ = d.group.Remove(canceled, arguments[0])
		return nil, nil
	case "remove-tag":
		return nil, d.group.RemoveTags(ctx, arguments...)
	case "remove-prefix":
		return nil, d.group.RemovePrefixes(ctx, arguments...)
	case "flush":
		return nil, d.group.Flush(ctx)
	case "hits":
		return []string{fmt.Sprint(d.group.Stats().NearHits)}, nil
	}
	return nil, fmt.Errorf("unknown command %q", verb)
}

func resultOf(value string, err error) ([]string, error) {
	if errors.Is(err, groupcache.ErrNotFound) {
		return []string{"missing"}, nil
	}
	return []string{"=" + value}, err
}

func (d *driver) getMany(ctx context.Context, keys []string) []string {
	values, err := d.group.GetOrLoadMany(ctx, keys, d.loadMany)
	failed, _ := errors.AsType[groupcache.KeyErrors](err)
	results := make([]string, len(keys))
	for i, key := range keys {
		switch value, found := values[key]; {
		case found:
			results[i] = "=" + value
		case failed[key] != nil:
			results[i] = "failed"
		default:
			results[i] = "missing"
		}
	}
	return results
}

func (d *driver) loadOne(ctx context.Context, key string) (loaded, error) {
	results, err := d.askSource(ctx, key)
	if err != nil {
		return loaded{}, err
	}
	if inner, ok := strings.CutPrefix(results[0], "@"); ok {
		if results, err = resultOf(d.group.GetOrLoad(ctx, inner, d.loadOne)); err != nil {
			return loaded{}, err
		}
	}
	return parseResult(key, results[0])
}

func (d *driver) loadMany(ctx context.Context, keys []string) (map[string]loaded, error) {
	results, err := d.askSource(ctx, keys...)
	if err != nil {
		return nil, err
	}
	values := make(map[string]loaded)
	failed := groupcache.KeyErrors{}
	for i, key := range keys {
		if values[key], err = parseResult(key, results[i]); err != nil {
			failed[key] = err
		}
	}
	return values, failed
}

func (d *driver) askSource(ctx context.Context, keys ...string) ([]string, error) {
	id := fmt.Sprint(d.lastLoad.Add(1))
	answer := make(chan []string, 1)
	d.getters.Store(id, answer)
	defer d.getters.Delete(id)
	d.output.Println("load", id, strings.Join(keys, " "))
	select {
	case results := <-answer:
		return results, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func parseResult(key, word string) (loaded, error) {
	result := loaded{Value: strings.TrimPrefix(word, "="), Tags: []string{"tag-" + key}}
	switch word {
	case "missing":
		return result, groupcache.ErrNotFound
	case "failed":
		return result, errors.New("the source failed")
	}
	return result, nil
}
