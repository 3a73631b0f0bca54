// Command overload measures goodput and recovery when open-loop callers exceed the CPU capacity of three nodes.
// It needs Linux and root, because it creates cgroups. See README.md.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"
)

func main() {
	if err := runAll(); err != nil {
		fmt.Fprintln(os.Stderr, "overload:", err)
		os.Exit(1)
	}
}

func runAll() error {
	o, err := parseOptions()
	if err != nil {
		return err
	}
	if o.latency > 0 {
		if err := startLatency(o.latency); err != nil {
			return err
		}
	}
	// Cgroups outlive a process that dies without removing them. SIGPIPE is not among these signals, because writes to
	// closed sockets raise it too.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	signal.Ignore(syscall.SIGPIPE)
	debug.SetGCPercent(800)

	leave, err := prioritizeSelf()
	if err != nil {
		return err
	}
	defer leave()

	var results []*result
	var rows []row
	for i, p := range o.protocols {
		r, err := run(ctx, o, p)
		if err != nil {
			return fmt.Errorf("%s: %w", p, err)
		}
		if i == 0 || o.verbose {
			printHeader()
		}
		rows = append(rows, r.row())
		rows[i].print(r.warnings())
		if o.verbose && o.latency > 0 {
			printListenerCounters()
		}
		results = append(results, r)
	}
	if o.json != "" {
		if err := writeJSON(o.json, rows); err != nil {
			return err
		}
	}
	if o.plot == "" {
		return nil
	}
	return os.WriteFile(o.plot, plot(o, results), 0o644)
}
