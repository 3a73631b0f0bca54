// The bounded list of removals that have failed, and the count of those that are given up.

package transport

import (
	"log/slog"
	"strings"
	"sync"
)

// The limits of one client's list. With keys of 100 bytes, a full one takes about 3 MB.
const (
	maxPendingKeys = 10_000
	// Tags and prefixes together. Each leaves a tombstone on every node.
	maxPendingSelectors = 1_000
	maxPendingFlushes   = 1_000
)

// Why removals are lost.
const (
	listIsFull     = "too many are pending"
	repeatRefused  = "a node has refused the repeat"
	clientIsClosed = "the client is closed"
)

// RemovalKind says what a removal names, and so which call repeats it.
type RemovalKind int

// A key of a Set is repeated as a Set, because the token may not allow Remove.
const (
	RemovedKey RemovalKind = iota
	SetKey
	RemovedTag
	RemovedPrefix
	FlushedGroup
	removalKinds
)

// Removal is what a write invalidates, apart from its keys, tags or prefixes.
type Removal struct {
	Kind  RemovalKind
	Group string
	// SourceVersion is 0 if the write has none.
	SourceVersion uint64
}

type pendingID struct {
	kind  RemovalKind
	group string
	// Empty for a Flush.
	name string
}

type pendingRemoval struct {
	pendingID
	sourceVersion uint64
	// Whether a call has failed since the last repeat began. That repeat may precede the call's change of the source.
	failedAgain bool
}

// pendingRemovals has one consumer, which calls begin and end in turn. A removal stays in the list between the two.
type pendingRemovals struct {
	logger *slog.Logger
	// Signaled when a removal is added.
	added chan struct{}

	mu     sync.Mutex
	queue  []*pendingRemoval
	byID   map[pendingID]*pendingRemoval
	counts [removalKinds]int
	closed bool
	lost   uint64
	// The causes of losses that have been logged since the list was last empty.
	logged map[string]bool
}

func newPendingRemovals(logger *slog.Logger) *pendingRemovals {
	return &pendingRemovals{
		logger: logger,
		added:  make(chan struct{}, 1),
		byID:   make(map[pendingID]*pendingRemoval),
		logged: make(map[string]bool),
	}
}

func (p *pendingRemovals) add(removal Removal, name string) {
	if cause := p.tryAdd(removal, name); cause != "" {
		p.lose(1, cause, "group", removal.Group)
	}
	notify(p.added)
}

// tryAdd returns why the removal is not kept, or "".
func (p *pendingRemovals) tryAdd(removal Removal, name string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return clientIsClosed
	}
	entry := p.byID[pendingID{removal.Kind, removal.Group, name}]
	if entry == nil {
		if !p.hasRoom(removal.Kind) {
			return listIsFull
		}
		// The name may be part of a much larger string.
		entry = &pendingRemoval{pendingID: pendingID{removal.Kind, removal.Group, strings.Clone(name)}}
		p.byID[entry.pendingID] = entry
		p.queue = append(p.queue, entry)
		p.counts[entry.kind]++
	}
	entry.sourceVersion = max(entry.sourceVersion, removal.SourceVersion)
	entry.failedAgain = true
	return ""
}

// hasRoom requires p.mu.
func (p *pendingRemovals) hasRoom(kind RemovalKind) bool {
	switch kind {
	case RemovedKey, SetKey:
		return p.counts[RemovedKey]+p.counts[SetKey] < maxPendingKeys
	case RemovedTag, RemovedPrefix:
		return p.counts[RemovedTag]+p.counts[RemovedPrefix] < maxPendingSelectors
	default:
		return p.counts[FlushedGroup] < maxPendingFlushes
	}
}

// begin returns the next removal to repeat. The list must not be empty.
func (p *pendingRemovals) begin() pendingRemoval {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue[0].failedAgain = false
	return *p.queue[0]
}

// end drops that removal, or moves it to the back, so that one which keeps failing does not block the others.
func (p *pendingRemovals) end(isSettled bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := p.queue[0]
	p.queue = p.queue[1:]
	if !isSettled || entry.failedAgain {
		p.queue = append(p.queue, entry)
		return
	}
	delete(p.byID, entry.pendingID)
	p.counts[entry.kind]--
	if len(p.queue) == 0 {
		p.queue = nil
		clear(p.logged)
	}
}

// close gives up what is left, and whatever is added later.
func (p *pendingRemovals) close() {
	p.mu.Lock()
	left := len(p.queue)
	p.closed = true
	p.queue = nil
	p.byID = nil
	p.mu.Unlock()
	if left > 0 {
		p.lose(left, clientIsClosed, "removals", left)
	}
}

func (p *pendingRemovals) lose(count int, cause string, attributes ...any) {
	p.mu.Lock()
	p.lost += uint64(count)
	isLogged := p.logged[cause]
	p.logged[cause] = true
	p.mu.Unlock()
	if !isLogged {
		p.logger.Warn("failed removals are lost, so old values may be served until they expire: "+cause, attributes...)
	}
}

func (p *pendingRemovals) len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.queue)
}

func (p *pendingRemovals) lostCount() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lost
}
