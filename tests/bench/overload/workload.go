// Generates calls of one kind, in an open or a closed loop.

package main

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"groupcache.dev/benchmarks/launch"
)

// tick is the shortest time between two batches of arrivals.
const tick = 5 * time.Millisecond

type workload struct {
	client    client
	operation operation
	keys      distribution
	timeout   time.Duration
	retries   int
	// maxCalls limits each element of inProgress, which has one for each server.
	maxCalls   int
	inProgress []atomic.Int64

	recorder *recorder
	running  sync.WaitGroup
}

// startClosedLoop starts callers that each make one call after another, until ctx ends.
func (w *workload) startClosedLoop(ctx context.Context, callersPerServer int) {
	for caller := range callersPerServer * len(w.inProgress) {
		w.running.Go(func() {
			for ctx.Err() == nil {
				w.call(caller%len(w.inProgress), time.Now())
			}
		})
	}
}

// startOpenLoop starts calls at a fixed rate, whether or not earlier ones have ended, until ctx ends.
func (w *workload) startOpenLoop(ctx context.Context, perSecond float64) {
	interval := time.Duration(float64(time.Second) / perSecond)
	w.running.Go(func() {
		due := time.Now()
		for launch.Sleep(ctx, max(tick, time.Until(due))) == nil {
			for now := time.Now(); due.Before(now) && ctx.Err() == nil; due = due.Add(interval) {
				w.arrive(due)
			}
		}
	})
}

func (w *workload) arrive(due time.Time) {
	server := rand.IntN(len(w.inProgress))
	if int(w.inProgress[server].Load()) >= w.maxCalls {
		w.recorder.end(w.recorder.begin(time.Since(due)), poolFull, 0)
		return
	}
	w.inProgress[server].Add(1)
	w.running.Go(func() {
		w.call(server, due)
		w.inProgress[server].Add(-1)
	})
}

// call measures the latency from when the call was due, which avoids coordinated omission.
func (w *workload) call(server int, due time.Time) {
	began := w.recorder.begin(time.Since(due))
	r := request{operation: w.operation, key: w.keys.draw(), server: server, deadline: time.Now().Add(w.timeout)}
	got := w.client.call(r)
	for retry := 0; retry < w.retries && got != succeeded && got != wrongValue; retry++ {
		r.server = (r.server + 1) % len(w.inProgress)
		r.deadline = time.Now().Add(w.timeout)
		got = w.client.call(r)
	}
	w.recorder.end(began, got, time.Since(due))
}
