// One run: sets up the system and the workloads, and takes them through the phases.

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"groupcache.dev/benchmarks/launch"
)

const (
	quietPerSecond   = 20
	removesPerSecond = 3
	// removeTimeout is the default of the clients.
	removeTimeout = 10 * time.Second
)

func run(ctx context.Context, o *options, p protocol) (*result, error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	directory, err := os.MkdirTemp("", "overload")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(directory)
	logs := cmp.Or(o.logs, directory)
	if err := os.MkdirAll(logs, 0o755); err != nil {
		return nil, err
	}

	s := &system{options: o, directory: directory, source: startSource()}
	defer s.source.stop()
	s.keys = map[string][]string{floodGroup: numberedKeys("f", o.keys), quietGroup: numberedKeys("q", 300)}
	s.servers = &servers{millicores: o.millicores, logPrefix: filepath.Join(logs, string(p)), abort: abort}
	defer s.servers.stop()
	if o.tls {
		if s.tls, err = writeCertificate(directory); err != nil {
			return nil, err
		}
	}
	if p == redisServer {
		err = s.startRedisServer(ctx)
	} else {
		err = s.startNodes(ctx)
	}
	if err != nil {
		return nil, err
	}
	s.source.limited.Store(true)
	if o.verbose {
		fmt.Println("pids", s.servers.pids(), "admin ports", s.admin)
	}

	e := &experiment{options: o, protocol: p, system: s}
	defer e.disconnect()
	if err := s.servers.withoutQuota(e.connect); err != nil {
		return nil, err
	}
	return e.run(ctx)
}

type experiment struct {
	options  *options
	protocol protocol
	system   *system
	kubelet  *kubelet

	flood   *workload
	quiet   *workload
	removes *workload
	clients []client
}

// connect gives each workload its own client with open connections, as separate applications have.
func (e *experiment) connect() (err error) {
	floodKeys := e.system.keys[floodGroup]
	if e.flood, err = e.newWorkload(e.protocol, floodGroup, get, floodKeys); err != nil {
		return err
	}
	e.flood.keys = newDistribution(floodKeys, e.options.zipf)
	e.flood.retries = e.options.retries

	p := e.protocol
	if p == httpConnect {
		p = httpPooled
	}
	if e.quiet, err = e.newWorkload(p, quietGroup, get, e.system.keys[quietGroup]); err != nil {
		return err
	}
	if e.removes, err = e.newWorkload(p, floodGroup, remove, numberedKeys("r", 100)); err != nil {
		return err
	}
	e.removes.timeout = removeTimeout
	return nil
}

func (e *experiment) newWorkload(p protocol, group string, op operation, keys []string) (*workload, error) {
	c, err := e.system.newClient(p, group)
	if err != nil {
		return nil, err
	}
	e.clients = append(e.clients, c)
	servers := len(e.system.servers.running)
	w := &workload{
		client:     c,
		operation:  op,
		keys:       newDistribution(keys, 0),
		timeout:    e.options.deadline,
		maxCalls:   e.options.calls,
		inProgress: make([]atomic.Int64, servers),
		recorder:   newRecorder(),
	}
	return w, callEach(c, op, keys[:min(len(keys), 300)], servers)
}

func (e *experiment) disconnect() {
	for _, c := range e.clients {
		c.close()
	}
}

func (e *experiment) run(ctx context.Context) (*result, error) {
	initial, err := scrapeWhenLeased(ctx, e.system.admin)
	if err != nil {
		return nil, err
	}
	r, err := e.runPhases(ctx)
	if err != nil {
		return nil, err
	}
	for _, w := range []*workload{e.flood, e.quiet, e.removes} {
		w.running.Wait()
	}
	if err := e.system.servers.limit(0); err != nil {
		return nil, err
	}
	final, err := scrapeWhenLeased(ctx, e.system.admin)
	if err != nil {
		return nil, err
	}
	final.print(e.options.metrics)
	r.expiredLeases = final.expiredLeasesSince(initial)
	return r, nil
}

func (e *experiment) runPhases(ctx context.Context) (r *result, err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	e.kubelet = startKubelet(ctx, e.system.admin)
	e.quiet.startOpenLoop(ctx, quietPerSecond)
	e.removes.startOpenLoop(ctx, removesPerSecond)

	o := e.options
	r = &result{options: o, protocol: e.protocol, capacity: o.capacity}
	if o.capacity == 0 {
		if r.closedLoop, err = e.saturate(ctx); err != nil {
			return nil, err
		}
		if r.capacity = r.closedLoop.goodput(); r.capacity == 0 {
			return nil, errors.New("no call succeeded in the closed loop: use fewer -callers or more -millicores")
		}
		e.flood.running.Wait()
		e.flood.recorder.take()
	}
	if r.before, err = e.offer(ctx, beforePhase, o.base*r.capacity, o.before); err != nil {
		return nil, err
	}
	if r.overload, err = e.offer(ctx, overloadPhase, o.factor*r.capacity, o.overload); err != nil {
		return nil, err
	}
	r.after, err = e.offer(ctx, afterPhase, o.base*r.capacity, o.after)
	return r, err
}

func (e *experiment) saturate(ctx context.Context) (phase, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	e.flood.startClosedLoop(ctx, cmp.Or(e.options.callers, e.protocol.closedLoopCallers()))
	// Opening the connections is not part of the capacity.
	if _, err := e.observe(ctx, warmUpPhase, 2); err != nil {
		return nil, err
	}
	return e.observe(ctx, capacityPhase, e.options.measure)
}

func (e *experiment) offer(ctx context.Context, name phaseName, perSecond float64, seconds int) (phase, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	e.flood.startOpenLoop(ctx, perSecond)
	return e.observe(ctx, name, seconds)
}

func (e *experiment) observe(ctx context.Context, name phaseName, seconds int) (phase, error) {
	pids := append([]int{os.Getpid()}, e.system.servers.pids()...)
	used := make([]time.Duration, len(pids))
	takeCPUMillis(pids, used)
	began := time.Now()
	var samples phase
	for second := 1; second <= seconds; second++ {
		if err := launch.Sleep(ctx, time.Duration(second)*time.Second-time.Since(began)); err != nil {
			return nil, err
		}
		millis := takeCPUMillis(pids, used)
		s := sample{
			flood:            e.flood.recorder.take(),
			quiet:            e.quiet.recorder.take(),
			removes:          e.removes.recorder.take(),
			loads:            e.system.source.takeLoads(),
			failedProbes:     int(e.kubelet.failures.Swap(0)),
			driverMillicores: millis[0],
			serverMillicores: millis[1:],
		}
		if e.options.verbose {
			fmt.Printf("%-8s %2d | %v\n", name, second, s)
		}
		samples = append(samples, s)
		if name == afterPhase && e.options.untilRecovered && samples.isSteady() {
			break
		}
	}
	return samples, nil
}

// takeCPUMillis returns the CPU time of each process beyond that in used, which it updates.
func takeCPUMillis(pids []int, used []time.Duration) []int {
	millis := make([]int, len(pids))
	for i, pid := range pids {
		now, _ := launch.CPUTime(pid) // If a server has exited, the run is aborted.
		millis[i] = int((now - used[i]).Milliseconds())
		used[i] = now
	}
	return millis
}
