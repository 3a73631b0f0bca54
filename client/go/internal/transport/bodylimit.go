// Adapts to a proxy that limits the size of a request body, and so the bytes that a stream can send.

package transport

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	nginxBodyLimit = 1 << 20
	// What a stream may send beyond the limit before it learns of its reset.
	maxBytesInFlight = nginxBodyLimit / 2
	// The rest is left for the results of getters that still run.
	replaceAfterBytes = nginxBodyLimit * 3 / 4
	// A smaller value fits into a new stream.
	minWithheldBytes = nginxBodyLimit - 4<<10

	// After these times the client tries again, because the limit may have been raised.
	replaceStreamsFor = 10 * time.Minute
	withholdValuesFor = time.Minute

	bodyLimitAdvice = "remove the proxy's limit on the size of a request body (in nginx: client_max_body_size 0)"
)

// bodyLimit infers the limit from resets, which give no reason.
type bodyLimit struct {
	replaceUntil atomic.Pointer[time.Time]

	mu            sync.Mutex
	withheldBytes int
	withholdUntil time.Time
}

// isNear reports whether a stream should be replaced before it is cut, which would cancel its getters.
func (b *bodyLimit) isNear(sentBytes int64) bool {
	until := b.replaceUntil.Load()
	return until != nil && sentBytes >= replaceAfterBytes && time.Now().Before(*until)
}

// allows returns false for a value that would cut one stream after another.
func (b *bodyLimit) allows(valueBytes int) bool {
	if valueBytes < minWithheldBytes {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return valueBytes < b.withheldBytes || time.Now().After(b.withholdUntil)
}

// recordReset takes the bytes that a stream has sent, and the size of its largest unanswered value.
func (b *bodyLimit) recordReset(logger *slog.Logger, sentBytes int64, valueBytes int) {
	if sentBytes < nginxBodyLimit {
		return
	}
	if sentBytes < nginxBodyLimit+maxBytesInFlight {
		b.replaceUntil.Store(new(time.Now().Add(replaceStreamsFor)))
	}
	// A stream that has carried twice as much would have had room for the value at its start.
	if valueBytes < minWithheldBytes || sentBytes >= 2*int64(valueBytes) {
		return
	}
	b.mu.Lock()
	b.withheldBytes = valueBytes
	b.withholdUntil = time.Now().Add(withholdValuesFor)
	b.mu.Unlock()
	logger.Warn("a getter's value is not cached, because a proxy has reset its stream: "+bodyLimitAdvice, "bytes", valueBytes)
}
