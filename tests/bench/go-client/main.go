// Command go-client compares the CPU time per Get of the Go client, of rueidis with Redis Cluster, and of
// mailgun/groupcache. With -mixes, it compares the servers' CPU time for reads and writes. It starts all servers on
// loopback, and needs Linux and redis-server.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"

	"groupcache.dev/benchmarks/launch"
)

// A get reads a key, and returns the length of its value.
type get func(key string) (int, error)

// A client is one way to read from a system under test.
type client struct {
	name string
	get  get
	// The Gets so far that were served without a network. It is nil without a near cache.
	nearHits func() int64
	servers  launch.Servers
}

// A system returns a client whose near cache holds this many keys.
type system func(nearKeys int) client

type workload struct {
	name     string
	nearKeys int
	// The exponent of the keys' Zipf distribution: 0 is uniform.
	skew float64
	// Cheap Gets need longer rounds.
	scale int
	// The client that the ratios refer to.
	baseline string
}

var workloads = []workload{
	{name: "hit", nearKeys: keyCount * 3 / 2, scale: 10, baseline: "mailgun"},
	{name: "uniform", scale: 1, baseline: "rueidis"},
	{name: "zipf", nearKeys: keyCount / 10, skew: 0.99, scale: 1, baseline: "rueidis"},
}

func main() {
	log.SetFlags(0)
	// The kernel ends the servers when the thread that started them exits.
	runtime.LockOSThread()
	node := flag.String("node", "groupcache-node", "the node binary")
	nodes := flag.Int("nodes", 3, "the number of servers of each system")
	rounds := flag.Int("rounds", 5, "the number of rounds, in which the systems alternate")
	gets := flag.Int("gets", 32_000, "the Gets of a round")
	only := flag.String("only", "hit,uniform,zipf", "the workloads")
	profile := flag.String("cpuprofile", "", "write a profile to this file, with the label \"client\"")
	header := flag.Bool("header", true, "print the header of the table of Gets")
	peer := flag.String("mailgun-peer", "", "run as this one of the peers in the arguments (internal)")
	var mixed mixFlags
	mixed.register()
	flag.Parse()
	if *peer != "" {
		log.Fatal(serveMailgun(*peer, flag.Args()))
	}
	if *nodes < 1 || *rounds < 1 || *gets < callers {
		log.Fatalf("-nodes and -rounds must be at least 1, and -gets at least %d", callers)
	}
	selected := selectWorkloads(*only)

	directory := must(os.MkdirTemp("", "go-client"))
	defer os.RemoveAll(directory)
	if mixed.mixes != "" {
		mixed.plan(*node, *rounds).run(directory)
		return
	}
	systems := []system{startNodes(*node, *nodes, directory).system(), startRedis(*nodes, directory), startMailgun(*nodes)}
	if *profile != "" {
		check(pprof.StartCPUProfile(must(os.Create(*profile))))
		defer pprof.StopCPUProfile()
	}
	if *header {
		fmt.Println("| Workload | Servers | Client | Client µs | Servers µs | Allocations | Near hits | Ratio |")
		fmt.Println("|---|--:|---|--:|--:|--:|--:|--:|")
	}
	for _, w := range selected {
		compare(w, systems, *rounds, *gets*w.scale)
	}
}

func selectWorkloads(names string) []workload {
	var selected []workload
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(workloads, func(w workload) bool { return w.name == name })
		if i < 0 {
			log.Fatalf("unknown workload %q: use hit, uniform or zipf", name)
		}
		selected = append(selected, workloads[i])
	}
	return selected
}

// compare prints the median round of each system.
func compare(w workload, systems []system, rounds, gets int) {
	var clients []client
	for _, newClient := range systems {
		c := newClient(w.nearKeys)
		warmUp(c, w.skew)
		clients = append(clients, c)
	}
	results := make(map[string][]round)
	for range rounds {
		order := sampleKeys(w.skew, gets)
		for _, c := range clients {
			results[c.name] = append(results[c.name], measure(c, order))
		}
	}
	baseline := median(results[w.baseline]).total()
	for _, c := range clients {
		r := median(results[c.name])
		fmt.Printf("| %s | %d | %s | %.2f | %.2f | %.2f | %.0f%% | %.2f |\n", w.name, len(c.servers), c.name,
			r.clientMicros, r.serverMicros, r.allocations, 100*r.nearHits, r.total()/baseline)
	}
}

func waitFor(what string, attempt func() error) {
	check(launch.WaitFor(context.Background(), what, attempt))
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
