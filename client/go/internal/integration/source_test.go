// The data source of the tests, as a loader for the fake and for nodes.

//go:build linux

package integration

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"

	groupcache "groupcache.example/client/go"
	"groupcache.example/client/go/groupcachetest"
)

// source answers "KEY#N" to the Nth load of a key, with the tag "tag:KEY". Some keys have other results.
type source struct {
	mu      sync.Mutex
	loads   map[string]int
	gates   map[string]chan struct{}
	headers map[string]http.Header
}

func newSource() *source {
	return &source{loads: map[string]int{}, gates: map[string]chan struct{}{}, headers: map[string]http.Header{}}
}

// hold blocks the next load of a key.
func (s *source) hold(key string) (release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	gate := make(chan struct{})
	s.gates[key] = gate
	return func() { close(gate) }
}

func (s *source) loadsOf(key string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.loads[key]
}

func (s *source) header(key, name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.headers[key].Get(name)
}

func (s *source) load(ctx context.Context, key string) (groupcachetest.Value, error) {
	s.mu.Lock()
	s.loads[key]++
	value := groupcachetest.Value{Data: fmt.Appendf(nil, "%s#%d", key, s.loads[key]), Tags: []string{"tag:" + key}}
	gate := s.gates[key]
	delete(s.gates, key)
	s.mu.Unlock()
	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
			return value, ctx.Err()
		}
	}
	switch kind, argument, _ := strings.Cut(key, "-"); kind {
	case "missing":
		return value, groupcache.ErrNotFound
	case "broken":
		return value, errors.New("the database is down")
	case "bytes":
		size, err := strconv.Atoi(argument)
		value.Data = []byte(valueOfSize(size))
		return value, err
	}
	return value, nil
}

// valueOfSize has a period that does not divide the size of a chunk, so their order matters.
func valueOfSize(size int) string {
	return strings.Repeat("0123456789abcdefg", size/17+1)[:size]
}

func (s *source) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key := strings.TrimPrefix(r.URL.Path, "/")
	s.mu.Lock()
	s.headers[key] = r.Header
	s.mu.Unlock()
	value, err := s.load(r.Context(), key)
	switch {
	case key == "moved":
		http.Redirect(w, r, "/elsewhere", http.StatusFound)
	case key == "busy":
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusServiceUnavailable)
	case errors.Is(err, groupcache.ErrNotFound):
		http.NotFound(w, r)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		w.Header().Set("Surrogate-Key", strings.Join(value.Tags, " "))
		w.Write(value.Data)
	}
}
