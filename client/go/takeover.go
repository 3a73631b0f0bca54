// Reads of the package mailgun. As in the groupcache libraries, a process runs its own getter if a load fails elsewhere,
// and its callers share that run.

package groupcache

import (
	"context"
	"strings"
	"sync"

	"google.golang.org/grpc/codes"

	"groupcache.example/client/go/internal/cachepb"
	"groupcache.example/client/go/internal/library"
	"groupcache.example/client/go/internal/transport"
)

// localRuns has an entry for each key that calls of one handle are reading.
type localRuns struct {
	mu    sync.Mutex
	byKey map[string]*keyRuns
}

type keyRuns struct {
	// Guarded by the mutex of localRuns.
	calls int

	mu sync.Mutex
	// The run that began last, or nil.
	last *run
}

// localRunsFor returns nil unless the codec selects the rules of the libraries.
func localRunsFor(codec any) *localRuns {
	if _, ok := codec.(library.Codec); !ok {
		return nil
	}
	return &localRuns{byKey: make(map[string]*keyRuns)}
}

func (l *localRuns) enter(key string) *keyRuns {
	l.mu.Lock()
	defer l.mu.Unlock()
	runs := l.byKey[key]
	if runs == nil {
		runs = new(keyRuns)
		l.byKey[key] = runs
	}
	runs.calls++
	return runs
}

func (l *localRuns) leave(key string, runs *keyRuns) {
	l.mu.Lock()
	defer l.mu.Unlock()
	runs.calls--
	if runs.calls == 0 {
		delete(l.byKey, key)
	}
}

func (k *keyRuns) latest() *run {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.last
}

func (k *keyRuns) add(r *run) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.last = r
}

// after returns the latest run. If that is spent, it adds one, which the caller must start.
func (k *keyRuns) after(spent *run, key string) (r *run, isNew bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.last != spent {
		return k.last, false
	}
	k.last = newRun([]string{key})
	return k.last, true
}

// readAsLibrary is read for a handle with local runs.
func (g *Group[V]) readAsLibrary(ctx context.Context, l *loader[V], key string, outcome *transport.KeyResult) {
	// Other calls may keep it after this one, and some web frameworks reuse the bytes of their strings.
	key = strings.Clone(key)
	runs := g.localRuns.enter(key)
	defer g.localRuns.leave(key, runs)
	l.local = runs
	if library.HasOwnType(ctx) {
		// The getter has this very context, which the program may reuse after the call.
		defer l.running.Wait()
	}
	// It began before this call, so its value may predate a Remove.
	earlier := runs.latest()
	var spent *run
	if earlier != nil && earlier.hasReturned() {
		spent = earlier
	}
	g.readAnyKey(ctx, l, key, outcome)
	for needsLocalRun(outcome.Failure) {
		if transport.HasEnded(ctx) {
			outcome.Failure = transport.EndOf(ctx)
			return
		}
		if own := l.runOf(key); own != nil {
			*outcome = own.await(ctx, g.client.transport, key)
			return
		}
		r, isNew := runs.after(spent, key)
		if isNew {
			l.startAlone(r)
			continue
		}
		spent = r
		shared := r.await(ctx, g.client.transport, key)
		if shared.Failure == nil && r == earlier {
			// It has been offered, and only the owner can tell whether it is still valid.
			g.readAnyKey(ctx, l, key, outcome)
			continue
		}
		*outcome = shared
		if !r.hasReturned() {
			return
		}
		if shared.Failure == nil || !r.isAbandoned {
			l.setFailed(key, r.results[key].err)
			return
		}
	}
	// Only "not found" crosses the network, but callers in the getter's process can have its error.
	if last := runs.latest(); outcome.Failure == nil && !outcome.Result.Found && last != nil && last.hasReturned() {
		l.setFailed(key, last.results[key].err)
	}
}

// readAnyKey also takes keys that only the libraries accept.
func (g *Group[V]) readAnyKey(ctx context.Context, l *loader[V], key string, outcome *transport.KeyResult) {
	if err := checkLength("key", key); err != nil {
		outcome.Failure = &transport.Failure{Code: codes.InvalidArgument, Reason: cachepb.ReasonBadKey, Message: err.Error()}
	} else {
		g.read(ctx, l, key, outcome)
	}
	if outcome.Failure != nil && outcome.Failure.Reason == cachepb.ReasonBadKey {
		const message = "a key cannot be cached, so each Get of it runs the getter; change it, or the group's maxKeyBytes"
		g.client.warnOnce(g.name, message, newError(outcome.Failure))
	}
}

func needsLocalRun(failure *transport.Failure) bool {
	if failure == nil {
		return false
	}
	return failure.Reason == cachepb.ReasonLoaderFailed || failure.Reason == cachepb.ReasonBadKey ||
		failure.Code == codes.DeadlineExceeded
}
