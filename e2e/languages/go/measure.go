package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// measureGRPC is a driver of the benchmark: tests/bench/src/driver.rs describes its input and output.
func measureGRPC(address string) error {
	get, err := connectGRPC(address)
	if err != nil {
		return err
	}
	order, err := os.ReadFile(os.Getenv("ORDER"))
	if err != nil {
		return err
	}
	fmt.Println("{}")
	for {
		var callers, milliseconds int
		if _, err := fmt.Scan(&callers, &milliseconds); err != nil {
			return nil
		}
		var (
			running sync.WaitGroup
			calls   atomic.Int64
		)
		began, processor := time.Now(), processorTime()
		for caller := range callers {
			running.Go(func() {
				for at := len(order) / 4 / callers * caller; time.Since(began).Milliseconds() < int64(milliseconds); at++ {
					index := binary.LittleEndian.Uint32(order[at*4%len(order):])
					value, err := get(context.Background(), "bench", fmt.Sprintf("user:%012d", index))
					if err != nil || binary.LittleEndian.Uint32(value) != index {
						log.Fatalf("key %d has a wrong value: %v", index, err)
					}
					calls.Add(1)
				}
			})
		}
		running.Wait()
		round := map[string]any{
			"operations": calls.Load(), "seconds": time.Since(began).Seconds(), "processor": processorTime() - processor,
		}
		if err := json.NewEncoder(os.Stdout).Encode(round); err != nil {
			return err
		}
	}
}

func processorTime() float64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}
