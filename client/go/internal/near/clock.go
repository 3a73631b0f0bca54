// A clock that counts the time during which the machine is suspended (C1).

package near

import (
	"math"
	"time"
)

// Instant has readings of two clocks, and has passed when either of them says so. Go's monotonic clock can stop during
// a suspend, and the wall clock can be set back. CLOCK_BOOTTIME has neither flaw, but without cgo it takes a system call.
type Instant struct {
	monotonic time.Duration
	wall      time.Duration
}

// Longer durations are shortened to this, so that sums cannot overflow.
const maxMillis = uint64(100 * 365 * 24 * time.Hour / time.Millisecond)

var (
	origin = time.Now()
	never  = Instant{math.MaxInt64, math.MaxInt64}
	past   = Instant{math.MinInt64, math.MinInt64}
)

// At converts a result of time.Now.
func At(t time.Time) Instant {
	return Instant{monotonic: t.Sub(origin), wall: time.Duration(t.UnixNano())}
}

// Now returns the current instant.
func Now() Instant {
	return At(time.Now())
}

// IsWithin reports whether less than this time has passed since i.
func (i Instant) IsWithin(millis uint64) bool {
	return Now().before(i.plusMillis(millis))
}

func (i Instant) plusMillis(millis uint64) Instant {
	duration := time.Duration(min(millis, maxMillis)) * time.Millisecond
	return Instant{i.monotonic + duration, i.wall + duration}
}

func (i Instant) before(deadline Instant) bool {
	return i.monotonic < deadline.monotonic && i.wall < deadline.wall
}
