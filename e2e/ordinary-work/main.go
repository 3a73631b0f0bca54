// The callers and the source of the scenario `ordinary_work`.
//
// `source ADDRESS` serves values. `call JOB` takes a job as JSON, prints `ready`, starts when it reads a line, and
// prints a report as JSON.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"
)

// How many of the callers' last Sets are read back.
const checkedSets = 20

var errWrongValue = errors.New("a wrong value")

// A job describes callers that all do the same. `ordinary_work/job.rs` explains its fields.
type job struct {
	Client, Operation, Group, KeyPrefix, CAFile string
	Addresses                                   []string
	Callers, Connections, Calls, KeysPerCall    int
	KeySpace, KeyBytes, ValueBytes              int
	SourceMs, PauseMs, DeadlineMs               int
	// UntilInputEnds replaces Calls. Each caller also makes a call before the start, which opens its connection.
	UntilInputEnds bool
}

// A client makes one call, and returns a result for each key.
type client func(ctx context.Context, operation string, keys []string) []error

// A report counts keys by their outcome.
type report struct {
	mutex                            sync.Mutex
	Served, Refused, TimedOut, Wrong int
	FirstError                       string
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: source ADDRESS | call JOB")
	}
	if os.Args[1] == "source" {
		log.Fatal(serveSource(os.Args[2]))
	}
	var j job
	must(json.Unmarshal([]byte(os.Args[2]), &j))
	must(json.NewEncoder(os.Stdout).Encode(j.run()))
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func (j *job) run() *report {
	r := new(report)
	clients := make([]client, j.Connections)
	config := j.tlsConfig()
	for i := range clients {
		clients[i] = j.newClient(j.Addresses[i%len(j.Addresses)], config)
		if j.UntilInputEnds {
			j.call(clients[i], j.Operation, j.keys(i, 0), r)
		}
	}
	fmt.Println("ready")
	input := bufio.NewReader(os.Stdin)
	_, err := input.ReadString('\n')
	must(err)

	// No call starts after this context has ended.
	running, stop := context.WithCancel(context.Background())
	defer stop()
	if j.UntilInputEnds {
		go func() {
			io.Copy(io.Discard, input)
			stop()
		}()
	} else {
		time.AfterFunc(j.deadline(), stop)
	}
	lastKeys := make([]string, j.Callers)
	var callers sync.WaitGroup
	for i := range j.Callers {
		callers.Go(func() { lastKeys[i] = j.runCaller(running, clients[i%len(clients)], i, r) })
	}
	callers.Wait()
	for i, key := range lastKeys[:min(checkedSets, j.Callers)] {
		if j.Operation == "Set" && key != "" && running.Err() == nil {
			j.call(clients[i%len(clients)], "Get", []string{key}, r)
		}
	}
	return r
}

// runCaller makes the calls of one caller, and returns the last key that was served.
func (j *job) runCaller(running context.Context, c client, caller int, r *report) string {
	lastKey := ""
	for call := 0; call < j.Calls || j.UntilInputEnds; call++ {
		// The pause is an input: it spreads the calls as those of independent processes.
		time.Sleep(time.Duration(rand.IntN(2*j.PauseMs+1)) * time.Millisecond)
		if running.Err() != nil {
			if !j.UntilInputEnds {
				r.count(context.DeadlineExceeded, true)
			}
			break
		}
		keys := j.keys(caller, call)
		if j.call(c, j.Operation, keys, r) == nil {
			lastKey = keys[len(keys)-1]
		}
	}
	return lastKey
}

// call makes and counts one call, and returns the result of its last key.
func (j *job) call(c client, operation string, keys []string, r *report) error {
	started := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), j.deadline())
	defer cancel()
	results := c(ctx, operation, keys)
	// A node reports a timeout shortly before the caller's deadline.
	isLate := time.Since(started) > j.deadline()*9/10
	for _, err := range results {
		r.count(err, isLate)
	}
	return results[len(results)-1]
}

func (j *job) keys(caller, call int) []string {
	keys := make([]string, j.KeysPerCall)
	for i := range keys {
		number := (call*j.Callers+caller)*j.KeysPerCall + i
		if j.KeySpace > 0 {
			number %= j.KeySpace
		}
		key := fmt.Sprintf("%d-%d-%s-%d", j.ValueBytes, j.SourceMs, j.KeyPrefix, number)
		keys[i] = key + strings.Repeat("x", max(0, j.KeyBytes-len(key)))
	}
	return keys
}

func (j *job) deadline() time.Duration {
	return time.Duration(j.DeadlineMs) * time.Millisecond
}

func (j *job) tlsConfig() *tls.Config {
	if j.CAFile == "" {
		return nil
	}
	pem, err := os.ReadFile(j.CAFile)
	must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	return &tls.Config{RootCAs: roots}
}

func (r *report) count(err error, isLate bool) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	switch {
	case err == nil:
		r.Served++
	case errors.Is(err, errWrongValue):
		r.Wrong++
	case isLate:
		r.TimedOut++
	default:
		r.Refused++
	}
	if err != nil && r.FirstError == "" {
		r.FirstError = fmt.Sprintf("%.200s", strings.TrimSpace(err.Error()))
	}
}
