// Removes cached values that this build of the application cannot decode.

package groupcache

import (
	"context"
	"sync"
	"time"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/transport"
)

const (
	// A younger value stays. So two builds replace each other's value only this often, however many processes they have.
	minRepairAge = 10 * time.Second
	// A later read repeats a removal that is skipped.
	maxRepairs = 16
	// The pause after a failure, as with a token that does not allow Remove.
	repairPause = 10 * time.Second
)

type repairKey struct {
	group string
	key   string
}

type repairs struct {
	mu          sync.Mutex
	running     map[repairKey]bool
	pausedUntil time.Time
}

// start removes a key in the background, because a Remove can take seconds.
func (r *repairs) start(t *transport.Transport, key repairKey) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running[key] || len(r.running) == maxRepairs || time.Now().Before(r.pausedUntil) {
		return
	}
	r.running[key] = true
	go func() {
		failure := t.Remove(context.Background(), &cachepb.RemoveRequest{Group: key.group, Key: []byte(key.key)})
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.running, key)
		if failure != nil {
			r.pausedUntil = time.Now().Add(repairPause)
		}
	}()
}

// isUndecodable takes the error of Group.valueOf.
func isUndecodable(err error) bool {
	return err != nil && err != ErrNotFound
}

// needsReload reports whether the cluster has returned a value that the codec rejects, or another call an incomplete one.
func needsReload(outcome *transport.KeyResult, err error) bool {
	return err == errIncomplete || (outcome.Failure == nil && !outcome.Result.Direct && isUndecodable(err))
}
