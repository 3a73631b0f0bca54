// Writes that were canceled while an attempt was on its way. Later writes of their keys wait for its expiry (A4).

package transport

import (
	"maps"
	"sync"
	"time"
)

// The table is not searched for expired attempts while it is smaller.
const minPruned = 1024

// abandonedWrites ignores groups, because a group may have several names. In its methods, nil stands for all keys.
type abandonedWrites struct {
	mu    sync.Mutex
	byKey map[string]time.Time
	// The expiry of the last Flush.
	allKeys time.Time
	latest  time.Time
	// The size of byKey after it was last pruned.
	pruned int
}

func (a *abandonedWrites) add(keys [][]byte, expiry, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.latest = later(a.latest, expiry)
	if keys == nil {
		a.allKeys = later(a.allKeys, expiry)
		return
	}
	if a.byKey == nil {
		a.byKey = make(map[string]time.Time)
	}
	if len(a.byKey) >= max(minPruned, 2*a.pruned) {
		maps.DeleteFunc(a.byKey, func(_ string, expiry time.Time) bool { return !expiry.After(now) })
		a.pruned = len(a.byKey)
	}
	for _, key := range keys {
		a.byKey[string(key)] = later(a.byKey[string(key)], expiry)
	}
}

// expiry returns when the last abandoned attempt for any of these keys expires, which may be in the past.
func (a *abandonedWrites) expiry(keys [][]byte, now time.Time) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.latest.After(now) {
		a.byKey = nil
		a.pruned = 0
		return a.latest
	}
	if keys == nil {
		return a.latest
	}
	expiry := a.allKeys
	for _, key := range keys {
		expiry = later(expiry, a.byKey[string(key)])
	}
	return expiry
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
