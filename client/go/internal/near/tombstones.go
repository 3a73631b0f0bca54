// A bounded memory of recent invalidations.

package near

import (
	"slices"
	"sync"
	"sync/atomic"
)

// The size of one generation: about a thousand short names.
const generationBytes = 64 << 10

type nameKind uint8

const (
	keyName nameKind = iota
	tagName
	prefixName
)

type name struct {
	kind nameKind
	text string
}

// A generation maps names to the sequence of their last invalidation.
type generation struct {
	sequences map[name]uint64
	// A key is looked up once for each distinct length of a prefix.
	prefixLengths []int
	bytes         int
	latest        uint64
}

func (g *generation) covers(key string, tags []string, since uint64) bool {
	if g.latest <= since {
		return false
	}
	hasTag := func(tag string) bool { return g.sequences[name{tagName, tag}] > since }
	hasPrefix := func(length int) bool {
		return length <= len(key) && g.sequences[name{prefixName, key[:length]}] > since
	}
	return g.sequences[name{keyName, key}] > since ||
		slices.ContainsFunc(tags, hasTag) ||
		slices.ContainsFunc(g.prefixLengths, hasPrefix)
}

// tombstones keeps two generations. An invalidation that it has forgotten counts as covering everything, which costs only
// the copies that nobody has read since then.
type tombstones struct {
	// The sequence of the last invalidation that is recorded completely.
	latest atomic.Uint64

	mu        sync.RWMutex
	current   generation
	previous  generation
	forgotten uint64
}

// cover reports whether an invalidation with a sequence above since may apply to an entry.
func (t *tombstones) cover(key string, tags []string, since uint64) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.forgotten > since || t.current.covers(key, tags, since) || t.previous.covers(key, tags, since)
}

func (t *tombstones) add(sequence uint64, names []name) {
	if len(names) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.current.bytes >= generationBytes {
		t.forgotten = max(t.forgotten, t.previous.latest)
		t.previous = t.current
		t.current = generation{}
	}
	g := &t.current
	if g.sequences == nil {
		g.sequences = make(map[name]uint64)
	}
	for _, n := range names {
		if g.sequences[n] == 0 {
			g.bytes += 2*stringOverheadBytes + len(n.text)
		}
		g.sequences[n] = sequence
		if n.kind == prefixName && !slices.Contains(g.prefixLengths, len(n.text)) {
			g.prefixLengths = append(g.prefixLengths, len(n.text))
		}
	}
	g.latest = sequence
	t.latest.Store(sequence)
}

// coverAll records an invalidation of everything.
func (t *tombstones) coverAll(sequence uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.current = generation{}
	t.previous = generation{}
	t.forgotten = sequence
	t.latest.Store(sequence)
}

func namesOf[T string | []byte](kind nameKind, texts []T) []name {
	names := make([]name, len(texts))
	for i, text := range texts {
		names[i] = name{kind, string(text)}
	}
	return names
}
