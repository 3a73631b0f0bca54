// Command bench is the driver for the Go libraries in `cargo xtask bench`.
//
//	bench hits LIBRARY KEYS ORDER            gets cached keys, in the order of a file
//	bench owner LIBRARY KEYS ADDRESS         owns all keys, and serves them at the address
//	bench asker LIBRARY KEYS ADDRESS OWNER   gets keys that the other process owns
//
// It prints a line of JSON when it is ready. For each line `CALLERS MILLISECONDS` on standard input, it runs a round of
// Gets and prints another line. It exits at the end of its input. tests/bench/src/driver.rs is the Rust equivalent.
package main

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"math"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	group      = "bench"
	valueBytes = 100
	// The budget is large enough that no cache evicts.
	cacheBytes = 4 << 30
	// The number of another process's keys that are used.
	remoteKeys = 10_000
)

// A cache is a group of one of the libraries.
type cache interface {
	// Get returns the number in the value of a key.
	Get(key string) (uint64, error)
}

// A member is a cache that shares its keys with another process.
type member interface {
	cache
	// Remote reports whether another process owns a key.
	Remote(key string) bool
}

// A ring has the address of this process, and that of the owner if this process owns no keys. Both are empty for a
// cache without other processes.
type ring struct{ self, owner string }

var libraries = map[string]func(ring) member{
	"golang":        newGolang,
	"mailgun":       newMailgun,
	"groupcache-go": newGroupcacheGo,
}

func main() {
	log.SetFlags(0)
	if len(os.Args) < 5 {
		log.Fatal("usage: bench hits|owner|asker LIBRARY KEYS ORDER|ADDRESS [OWNER]")
	}
	mode, library, last := os.Args[1], os.Args[2], os.Args[4]
	keys, err := strconv.Atoi(os.Args[3])
	check(err)
	switch mode {
	case "hits":
		hits(library, keys, last)
	case "owner":
		fill(libraries[library](ring{self: last}), keys)
		printLine(map[string]any{})
		serve(func(int, time.Duration) round { return round{} })
	case "asker":
		asker(libraries[library](ring{last, os.Args[5]}), keys)
	default:
		log.Fatalf("unknown part %q", mode)
	}
}

func hits(library string, keys int, order string) {
	var cache cache
	before := resident()
	if library == "otter" {
		cache = newOtter()
	} else {
		cache = libraries[library](ring{})
	}
	fill(cache, keys)
	entryBytes := resident() - before
	places := read(order)
	names := names(keys)
	printLine(map[string]any{"bytes": entryBytes})
	serve(func(callers int, length time.Duration) round {
		return measure(callers, length, func(caller int, stop *atomic.Bool) int {
			count := 0
			for at := len(places) / callers * caller; !stop.Load(); at++ {
				place := places[at%len(places)]
				get(cache, names[place], uint64(place))
				count++
			}
			return count
		})
	})
}

func asker(member member, keys int) {
	// If the owner does not answer, the library loads the key in this process, which must fail.
	filled.Store(true)
	var remote []int
	names := names(keys)
	for place, name := range names {
		if member.Remote(name) && len(remote) < remoteKeys {
			remote = append(remote, place)
		}
	}
	printLine(map[string]any{})
	serve(func(callers int, length time.Duration) round {
		return measure(callers, length, func(caller int, stop *atomic.Bool) int {
			count := 0
			for at := len(remote) / callers * caller; !stop.Load(); at++ {
				place := remote[at%len(remote)]
				get(member, names[place], uint64(place))
				count++
			}
			return count
		})
	})
}

// Get gets a key. It ends the process if the value is wrong.
func get(cache cache, name string, place uint64) {
	number, err := cache.Get(name)
	check(err)
	if number != place {
		log.Fatalf("%s has a wrong value", name)
	}
}

// Fill loads every key, and then gets every key again. From then on, a load is an error.
func fill(cache cache, keys int) {
	for range 2 {
		for place := range keys {
			get(cache, name(place), uint64(place))
		}
		filled.Store(true)
	}
}

var filled atomic.Bool

// Load returns the value of a key. It begins with the number of the key.
func load(key string) ([]byte, error) {
	if filled.Load() {
		return nil, errors.New(key + " is loaded a second time")
	}
	number, err := strconv.ParseUint(strings.TrimPrefix(key, "user:"), 10, 64)
	value := make([]byte, valueBytes)
	binary.LittleEndian.PutUint64(value, number)
	return value, err
}

// Number returns the number of a value's key from the first bytes of the value.
func number(first [8]byte, length int) uint64 {
	if length != valueBytes {
		return math.MaxUint64
	}
	return binary.LittleEndian.Uint64(first[:])
}

func name(place int) string { return fmt.Sprintf("user:%012d", place) }

func names(keys int) []string {
	names := make([]string, keys)
	for place := range names {
		names[place] = name(place)
	}
	return names
}

// Read reads the order of the Gets: the numbers of the keys, with four bytes each.
func read(order string) []uint32 {
	bytes, err := os.ReadFile(order)
	check(err)
	places := make([]uint32, len(bytes)/4)
	for at := range places {
		places[at] = binary.LittleEndian.Uint32(bytes[at*4:])
	}
	return places
}

func printLine(line any) { check(json.NewEncoder(os.Stdout).Encode(line)) }

func serve(work func(callers int, length time.Duration) round) {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		var callers, milliseconds int
		_, err := fmt.Sscan(lines.Text(), &callers, &milliseconds)
		check(err)
		printLine(work(callers, time.Duration(milliseconds)*time.Millisecond))
	}
}

// NewTransport returns a transport that keeps a connection for each caller. The default transport keeps only two.
func newTransport() *http.Transport {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConns, transport.MaxIdleConnsPerHost = 0, 1024
	return transport
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
