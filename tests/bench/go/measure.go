package main

import (
	"bytes"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"
)

// A round holds the stats of a round of Gets.
type round struct {
	Operations int     `json:"operations"`
	Seconds    float64 `json:"seconds"`
	// The CPU time of the whole process, including the garbage collector.
	CPUSeconds float64 `json:"processor"`
}

// Measure runs the callers until the time is up. Each returns its number of Gets.
func measure(callers int, length time.Duration, work func(caller int, stop *atomic.Bool) int) round {
	var stop atomic.Bool
	done := make(chan int, callers)
	began, cpuBefore := time.Now(), cpuTime()
	for caller := range callers {
		go func() { done <- work(caller, &stop) }()
	}
	time.Sleep(length)
	stop.Store(true)
	operations := 0
	for range callers {
		operations += <-done
	}
	return round{operations, time.Since(began).Seconds(), cpuTime() - cpuBefore}
}

func cpuTime() float64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}

// Resident returns the resident memory of this process in bytes, after a garbage collection.
func resident() int {
	runtime.GC()
	debug.FreeOSMemory()
	status, err := os.ReadFile("/proc/self/status")
	check(err)
	_, rest, _ := bytes.Cut(status, []byte("VmRSS:"))
	kib, err := strconv.Atoi(string(bytes.Fields(rest)[0]))
	check(err)
	return kib << 10
}
