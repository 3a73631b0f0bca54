// Command functions compares the CPU time of a cached function with that of cache-aside with Redis, in each language.
// It starts all servers on loopback, and needs Linux and redis-server. `cargo xtask bench --only functions` builds the
// drivers, and runs it in this directory.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

type language struct {
	name  string
	title string
	// It starts the driver. The environment has the search paths of its libraries.
	command []string
	// The number of passes over all rows in which a JIT compiler does its work.
	warmUps int
	// Cheap calls need longer rounds.
	factor int
}

// Spring is first, so that the JVMs warm up while the nodes do not yet allow direct writes.
func languages(rustDriver string) []language {
	return []language{
		{"spring", "Spring", []string{"java", "dev.groupcache.bench.Driver"}, 6, 2},
		{"node", "Node.js", []string{"node", "../../../client/node/build/bench/driver.mjs"}, 1, 2},
		{"python", "Python", []string{"python3", "python/cached_functions.py"}, 0, 1},
		{"go", "Go", []string{must(os.Executable()), "-go-driver"}, 0, 3},
		{"rust", "Rust", []string{rustDriver}, 0, 3},
	}
}

type plan struct {
	rows         []row
	rounds       int
	directWrites bool
	quick        bool
}

func main() {
	log.SetFlags(0)
	// The kernel ends the servers when the thread that started them exits.
	runtime.LockOSThread()
	var p plan
	flag.IntVar(&p.rounds, "rounds", 5, "the number of rounds, in which the caches alternate")
	flag.BoolVar(&p.directWrites, "direct", true, "wait for direct writes, or else disable them")
	flag.BoolVar(&p.quick, "quick", false, "make a tenth of the calls, and do not warm up JIT compilers")
	node := flag.String("node", "groupcache-node", "the node binary")
	rustDriver := flag.String("rust-driver", "rust-driver", "the binary of the Rust driver")
	sizeList := flag.String("sizes", "3,12", "the numbers of nodes")
	languageList := flag.String("languages", "all", "the languages")
	rowList := flag.String("rows", "all", "the rows")
	isDriver := flag.Bool("go-driver", false, "run as the driver of Go (internal)")
	flag.Parse()
	if *isDriver {
		runtime.UnlockOSThread()
		runGoDriver(flag.Arg(0), flag.Arg(1))
		return
	}
	if p.rounds < 1 {
		log.Fatal("-rounds must be at least 1")
	}
	p.rows = choose("row", *rowList, rows, func(r row) string { return r.name })
	selected := choose("language", *languageList, languages(*rustDriver), func(l language) string { return l.name })

	var table []string
	for _, size := range parseSizes(*sizeList) {
		c := startCluster(*node, size, p.directWrites)
		for _, l := range selected {
			for _, r := range p.compare(l, c) {
				line := fmt.Sprintf("| %d | %s | %s |", size, l.title, r)
				log.Print("measured: ", line)
				table = append(table, line)
			}
		}
		c.stop()
	}
	fmt.Println("| Nodes | Language | Call | This cache, µs | Redis, µs | Ratio | Min-max |")
	fmt.Println("|--:|---|---|--:|--:|--:|--:|")
	fmt.Println(strings.Join(table, "\n"))
}

// choose keeps the order of all.
func choose[T any](kind, list string, all []T, nameOf func(T) string) []T {
	if list == "all" {
		return all
	}
	var known []string
	for _, item := range all {
		known = append(known, nameOf(item))
	}
	names := strings.Split(list, ",")
	for _, name := range names {
		if !slices.Contains(known, name) {
			log.Fatalf("unknown %s %q: use %s", kind, name, strings.Join(known, ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return !slices.Contains(names, nameOf(item)) })
}

func parseSizes(list string) []int {
	var sizes []int
	for text := range strings.SplitSeq(list, ",") {
		size, err := strconv.Atoi(text)
		if err != nil || size < 1 {
			log.Fatalf("invalid size %q: use a positive number", text)
		}
		sizes = append(sizes, size)
	}
	return sizes
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
