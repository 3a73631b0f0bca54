// An HTTP data source of limited capacity.

package main

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"time"
)

// 400 loads per second.
const (
	sourceWorkers = 8
	loadDuration  = 20 * time.Millisecond
)

type source struct {
	server  *httptest.Server
	workers chan struct{}
	// limited is false while the cache is filled.
	limited atomic.Bool
	loads   atomic.Int64
}

func startSource() *source {
	s := &source{workers: make(chan struct{}, sourceWorkers)}
	s.server = httptest.NewServer(s)
	return s
}

// ServeHTTP finishes a load even if the node has given up on it, as a database would.
func (s *source) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.loads.Add(1)
	s.workers <- struct{}{}
	if s.limited.Load() {
		time.Sleep(loadDuration)
	}
	<-s.workers
	_, _ = w.Write(valueOf(r.URL.Path[1:]))
}

// takeLoads returns the number of loads since the last call.
func (s *source) takeLoads() int {
	return int(s.loads.Swap(0))
}

func (s *source) stop() {
	s.limited.Store(false)
	s.server.Close()
}
