// A time on two clocks, which together count the time that the host was suspended.
package dev.groupcache.internal.near;

import java.util.concurrent.TimeUnit;

/** The monotonic clock can stop during a suspend, and the wall clock can be set back. So the faster one counts (C1). */
public record Moment(long nanos, long wallMillis) {
    // Longer durations are shortened to this, so that sums cannot overflow.
    private static final long MAX_MILLIS = TimeUnit.DAYS.toMillis(100 * 365);

    public static Moment now() {
        return new Moment(System.nanoTime(), System.currentTimeMillis());
    }

    /** Adds an unsigned duration. */
    public Moment plusMillis(long millis) {
        long capped = Long.compareUnsigned(millis, MAX_MILLIS) > 0 ? MAX_MILLIS : millis;
        return new Moment(nanos + TimeUnit.MILLISECONDS.toNanos(capped), wallMillis + capped);
    }

    public boolean isBefore(Moment deadline) {
        return nanos - deadline.nanos < 0 && wallMillis < deadline.wallMillis;
    }

    /** Rounds up. */
    public long millisSince(Moment earlier) {
        return Math.max(TimeUnit.NANOSECONDS.toMillis(nanos - earlier.nanos) + 1, wallMillis - earlier.wallMillis);
    }
}
