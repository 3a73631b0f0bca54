// Compares the Go client with that of another Git revision. Each runs in its own build of this program.

package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// Processes of the same build differ by a few percent, so a comparison uses several.
const roundsPerProcess = 10

// buildWithClientOf returns the path of the binary. It must run in this program's source directory.
func buildWithClientOf(revision, directory string) string {
	run := func(program string, arguments ...string) {
		command := exec.Command(program, arguments...)
		command.Stderr = os.Stderr
		check(command.Run())
	}
	archive := filepath.Join(directory, "client.tar")
	source := filepath.Join(directory, "tests/bench/go-client")
	binary := filepath.Join(directory, "reader")
	run("git", "-C", "../../..", "archive", "--output", archive, revision, "client/go")
	run("tar", "-C", directory, "-xf", archive)
	check(os.CopyFS(source, os.DirFS(".")))
	run("go", "-C", source, "build", "-mod=mod", "-o", binary)
	return binary
}

// compareBuilds prints the median round of each client, and the ratios of adjacent rounds, which a busy host affects alike.
func compareBuilds(nodes cluster, otherBinary string, selected []workload, rounds, gets int) {
	fmt.Println("| Workload | Client µs, this / other | Allocations | Near hits | Median ratio | Quartiles |")
	fmt.Println("|---|--:|--:|--:|--:|--:|")
	for _, w := range selected {
		var these, others []round
		for len(these) < rounds {
			this := startReader(must(os.Executable()), nodes, w)
			other := startReader(otherBinary, nodes, w)
			for range min(roundsPerProcess, rounds-len(these)) {
				these = append(these, this.measure(gets*w.scale))
				others = append(others, other.measure(gets*w.scale))
			}
			this.stop()
			other.stop()
		}
		ratios := make([]float64, rounds)
		for i := range ratios {
			ratios[i] = these[i].clientMicros / others[i].clientMicros
		}
		slices.Sort(ratios)
		this := median(these)
		other := median(others)
		fmt.Printf("| %s | %.3f / %.3f | %.2f / %.2f | %.0f%% / %.0f%% | %.2f | %.2f to %.2f |\n", w.name,
			this.clientMicros, other.clientMicros, this.allocations, other.allocations, 100*this.nearHits, 100*other.nearHits,
			ratios[rounds/2], ratios[rounds/4], ratios[3*rounds/4])
	}
}

// A reader is a process that runs serveRounds.
type reader struct {
	process *exec.Cmd
	input   io.WriteCloser
	output  io.Reader
}

func startReader(binary string, nodes cluster, w workload) reader {
	process := exec.Command(binary, "-reader")
	process.Stderr = os.Stderr
	r := reader{process: process, input: must(process.StdinPipe()), output: must(process.StdoutPipe())}
	check(process.Start())
	must(fmt.Fprintln(r.input, nodes.address, int64(w.nearKeys)*nodes.entryBytes, w.skew))
	r.measure(keyCount) // Waits for the warm-up.
	return r
}

func (r reader) measure(gets int) round {
	var result round
	must(fmt.Fprintln(r.input, gets))
	must(fmt.Fscanln(r.output, &result.clientMicros, &result.allocations, &result.nearHits))
	return result
}

func (r reader) stop() {
	check(r.input.Close())
	check(r.process.Wait())
}

func serveRounds() {
	var address string
	var nearBytes int64
	var skew float64
	must(fmt.Scanln(&address, &nearBytes, &skew))
	connected := connect(address)
	defer connected.Close()
	c := clientOf(connected, nearBytes, new(servers))
	warmUp(c, skew)
	for {
		var gets int
		if _, err := fmt.Scanln(&gets); err != nil {
			return
		}
		result := measure(c, sampleKeys(skew, gets))
		fmt.Println(result.clientMicros, result.allocations, result.nearHits)
	}
}
