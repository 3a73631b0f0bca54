// The protocol of the drivers.
//
// A driver is an application with one function, which returns records for an ID. Its arguments are a cache and the
// servers' addresses. The cache is "redis" for cache-aside, or else the name of a group. A round has four lines:
//
//	> CALL CALLERS RECORDS NOTE_BYTES ID...
//	< ready
//	> start
//	< the number of times that the function ran
//
// CALL is "get", "remove" or "batch", which gets 100 IDs at a time with one caller. Caller n of CALLERS takes every ID
// whose index modulo CALLERS is n. The function returns RECORDS records with the ID and a note of NOTE_BYTES. A driver
// fails if it gets anything else.

package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"groupcache.dev/benchmarks/launch"
)

type driver struct {
	name    string
	process *launch.Process
	backend *backend
	input   io.Writer
	output  *bufio.Scanner
}

func startDriver(l language, cache string, b *backend) *driver {
	command := exec.Command(l.command[0], slices.Concat(l.command[1:], []string{cache, b.address})...)
	command.Stderr = os.Stderr
	d := &driver{name: fmt.Sprintf("the driver of %s (%s)", l.title, cache), backend: b}
	d.input = must(command.StdinPipe())
	d.output = bufio.NewScanner(must(command.StdoutPipe()))
	d.process = must(launch.Start(command))
	return d
}

// run returns the cost of all calls together. It fails unless the function runs as often as expected.
func (d *driver) run(call string, r row, ids []int, expectedLoads int) cost {
	list := strings.Trim(fmt.Sprint(ids), "[]")
	d.exchange(r, fmt.Sprint(call, " ", r.callers, r.records, r.noteBytes, " ", list), "ready")
	start := time.Now()
	before := d.used()
	d.exchange(r, "start", strconv.Itoa(expectedLoads))
	after := d.used()
	idle := d.backend.idle * micros(time.Since(start))
	return cost{application: after.application - before.application, servers: after.servers - before.servers - idle}
}

func (d *driver) exchange(r row, line, expected string) {
	if _, err := fmt.Fprintln(d.input, line); err != nil || !d.output.Scan() {
		log.Fatalf("%s: %s has failed", r.name, d.name)
	}
	if reply := d.output.Text(); reply != expected {
		log.Fatalf("%s: %s replied %q instead of %q. A number counts the runs of the function", r.name, d.name, reply, expected)
	}
}

func (d *driver) used() cost {
	return cost{
		application: micros(must(launch.CPUTime(d.process.PID()))),
		servers:     micros(must(d.backend.servers.CPUTime())),
	}
}

func (d *driver) stop() {
	d.process.Kill()
	d.process.Wait()
}

func micros(duration time.Duration) float64 {
	return duration.Seconds() * 1e6
}
