// Loads of a process without a cluster, such as a unit test. Nothing is cached.

package mailgun

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
)

var errGetterPanicked = errors.New("groupcache: the getter has panicked in another call")

var hasWarnedOfNoCluster atomic.Bool

func warnOfNoCluster() {
	if hasWarnedOfNoCluster.Swap(true) {
		return
	}
	slog.Warn("groupcache has no cluster, so nothing is cached, and Remove and Set reach no other process; " +
		"call Connect before the first use of a group")
}

// soloLoads lets concurrent Gets of a key share a call of the getter, as in the original.
type soloLoads struct {
	mu    sync.Mutex
	byKey map[string]*soloLoad
}

type soloLoad struct {
	done chan struct{}
	view ByteView
	err  error
}

// get calls load, unless a call for the key is in progress.
func (s *soloLoads) get(ctx context.Context, key string, load func() (ByteView, error)) (ByteView, error) {
	warnOfNoCluster()
	l, isNew := s.join(key)
	if isNew {
		defer s.finish(key, l)
		l.view, l.err = load()
		return l.view, l.err
	}
	select {
	case <-l.done:
		return l.view, l.err
	case <-ctx.Done():
		return ByteView{}, ctx.Err()
	}
}

func (s *soloLoads) join(key string) (l *soloLoad, isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.byKey[key]; l != nil {
		return l, false
	}
	s.byKey[key] = &soloLoad{done: make(chan struct{}), err: errGetterPanicked}
	return s.byKey[key], true
}

func (s *soloLoads) finish(key string, l *soloLoad) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey[key] == l {
		delete(s.byKey, key)
	}
	close(l.done)
}

// remove keeps later Gets from sharing a load that has begun.
func (s *soloLoads) remove(key string) {
	warnOfNoCluster()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byKey, key)
}
