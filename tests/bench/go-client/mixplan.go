// Which mixes of reads and writes are measured, and on which clusters.

package main

import (
	"flag"
	"fmt"
	"log"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// After a read at a node that is no replica, the writes of a key go to all nodes for less than this time.
const hotCopyTime = 17 * time.Second

var (
	mixes = map[string]mix{
		"reads":   {},
		"etc":     {sets: 0.03},
		"twitter": {removes: 0.22, sets: 0.13},
		"removes": {removes: 1},
		"sets":    {sets: 1},
	}
	skews       = map[string]float64{"even": 0, "zipf": 0.9}
	nodeClients = map[string]func(addresses []string) store{"go": newGoStore, "http": newHTTPStore}
	directModes = map[string]directWrites{"on": directOn, "off": directOff}
	directNames = map[string]string{"on": "Direct", "off": "Broadcast"}
)

type mixFlags struct {
	mixes      string
	sizes      string
	keys       string
	via        string
	direct     string
	baseline   string
	operations int
}

func (f *mixFlags) register() {
	flag.StringVar(&f.mixes, "mixes", "", "measure these mixes instead: all, or some of reads,etc,twitter,removes,sets")
	flag.StringVar(&f.sizes, "sizes", "3,12,24", "with -mixes: the numbers of servers")
	flag.StringVar(&f.keys, "keys", "even,zipf", "with -mixes: the distributions of keys")
	flag.StringVar(&f.via, "via", "go,http", "with -mixes: the clients of the nodes")
	flag.StringVar(&f.direct, "direct", "on,off", "with -mixes: the settings of direct writes")
	flag.StringVar(&f.baseline, "baseline-node", "", "with -mixes: also measure this node binary")
	flag.IntVar(&f.operations, "operations", 12_000, "with -mixes: the operations of a round")
}

func (f *mixFlags) plan(node string, rounds int) mixPlan {
	if f.operations < 1 {
		log.Fatal("-operations must be at least 1")
	}
	p := mixPlan{via: choose("via", f.via, nodeClients), rounds: rounds, operations: f.operations}
	for text := range strings.SplitSeq(f.sizes, ",") {
		size, err := strconv.Atoi(text)
		if err != nil || size < 1 {
			log.Fatalf("invalid size %q: use a positive number", text)
		}
		p.sizes = append(p.sizes, size)
	}
	for _, keys := range choose("keys", f.keys, skews) {
		for _, mix := range choose("mixes", f.mixes, mixes) {
			p.workloads = append(p.workloads, mixWorkload{mix: mix, keys: keys})
		}
	}
	for _, mode := range choose("direct", f.direct, directModes) {
		p.setups = append(p.setups, nodeSetup{name: directNames[mode], binary: node, direct: directModes[mode]})
	}
	if f.baseline != "" {
		p.setups = append(p.setups, nodeSetup{name: "Baseline", binary: f.baseline})
	}
	return p
}

// choose checks a list of names, which may be "all".
func choose[T any](flagName, list string, choices map[string]T) []string {
	all := slices.Sorted(maps.Keys(choices))
	if list == "all" {
		return all
	}
	names := strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
	for _, name := range names {
		if !slices.Contains(all, name) {
			log.Fatalf("unknown value %q of -%s: use %s", name, flagName, strings.Join(all, ", "))
		}
	}
	return names
}

// mixWorkload has names in mixes and skews.
type mixWorkload struct {
	mix  string
	keys string
}

type mixPlan struct {
	sizes      []int
	setups     []nodeSetup
	via        []string
	workloads  []mixWorkload
	rounds     int
	operations int
}

func (p mixPlan) run(directory string) {
	source := startSource()
	defer source.Close()
	header := []string{"Servers", "Via", "Mix", "Keys", "Redis µs"}
	for _, setup := range p.setups {
		header = append(header, setup.name+" µs", "Ratio", "Peer calls")
	}
	printRow(header)
	fmt.Println("|--:|---|---|---|--:|" + strings.Repeat("--:|--:|--:|", len(p.setups)))
	for _, size := range p.sizes {
		rows := p.newRows(size, p.measureRedis(size, directory))
		for _, setup := range p.setups {
			nodes := setup.start(size, directory, source.URL)
			p.compareNodes(setup, nodes, rows)
			nodes.servers.Stop()
		}
		for _, row := range rows {
			printRow(row.cells)
		}
	}
}

// A mixRow gets further cells for each setup.
type mixRow struct {
	via         string
	workload    mixWorkload
	redisMicros float64
	cells       []string
}

func (p mixPlan) newRows(size int, redisMicros map[mixWorkload]float64) []*mixRow {
	var rows []*mixRow
	for _, via := range p.via {
		for _, w := range p.workloads {
			cells := []string{strconv.Itoa(size), via, mixes[w.mix].String(), w.keys, fmt.Sprintf("%.1f", redisMicros[w])}
			rows = append(rows, &mixRow{via: via, workload: w, redisMicros: redisMicros[w], cells: cells})
		}
	}
	return rows
}

func printRow(cells []string) {
	fmt.Println("|", strings.Join(cells, " | "), "|")
}

func (p mixPlan) measureRedis(size int, directory string) map[mixWorkload]float64 {
	s, addresses := startRedisCluster(size, directory)
	defer s.Stop()
	redis := newRedisStore(addresses)
	defer redis.close()
	meter := newMixMeter(s, nil, redis)
	micros := make(map[mixWorkload]float64)
	for _, w := range p.workloads {
		micros[w] = meter.medianRound(redis, w, p.rounds, p.operations).micros
	}
	return micros
}

func (p mixPlan) compareNodes(setup nodeSetup, nodes nodeProcesses, rows []*mixRow) {
	filler := newGoStore(nodes.Data)
	defer filler.close()
	meter := newMixMeter(nodes.servers, nodes.Admin, filler)
	var hotCopiesEnd time.Time
	for _, row := range rows {
		time.Sleep(time.Until(hotCopiesEnd))
		w := row.workload
		s := nodeClients[row.via](nodes.Data)
		busy := meter.medianRound(s, w, p.rounds, p.operations)
		alone := meter.round(s, mixes[w.mix].onlyWrites().sample(skews[w.keys], sequentialWrites), 1)
		s.close()
		row.cells = append(row.cells, fmt.Sprintf("%.1f", busy.micros), fmt.Sprintf("%.2f", busy.micros/row.redisMicros),
			fmt.Sprintf("%.1f (%.1f)", busy.peerCalls, alone.peerCalls))
		log.Print("measured: ", strings.Join(row.cells, " | "))
		if setup.writesDirectly(nodes) && (row.via != "go" || w.keys != "even") {
			hotCopiesEnd = time.Now().Add(hotCopyTime)
		}
	}
}
