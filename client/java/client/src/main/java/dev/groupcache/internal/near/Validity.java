// The part of a lease that each hit checks.
package dev.groupcache.internal.near;

final class Validity {
    // Null while the lease is not granted, suspended or released.
    volatile Moment until;
    volatile long recalledBelow;
    // Whether a read has found a copy since the last heartbeat.
    volatile boolean used;

    boolean holdsAt(Moment now) {
        Moment end = until;
        return end != null && now.isBefore(end);
    }
}
