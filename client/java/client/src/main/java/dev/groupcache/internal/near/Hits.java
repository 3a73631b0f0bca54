// The hits on one lease's copies of a group, until a heartbeat reports them to the node.
package dev.groupcache.internal.near;

import com.google.protobuf.ByteString;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.LongAdder;

/** A report names a sample of the keys, so that the node does not evict the entries that are read most. */
final class Hits {
    private static final int MAX_KEYS = 64;

    private final LongAdder total = new LongAdder();
    // Only the I/O thread uses this.
    private long reported;
    private List<ByteString> keys = new ArrayList<>();
    // It spares hits the lock.
    private volatile boolean full;

    void count() {
        total.increment();
    }

    /** Returns false if the sample has no room for the key. */
    boolean sample(ByteString key) {
        if (full) {
            return false;
        }
        synchronized (this) {
            keys.add(key);
            full = keys.size() >= MAX_KEYS;
        }
        return true;
    }

    /** The number of hits since the last call. */
    int takeCount() {
        int count = (int) Math.min(total.sum() - reported, Integer.MAX_VALUE);
        reported += count;
        return count;
    }

    synchronized List<ByteString> takeKeys() {
        List<ByteString> taken = keys;
        keys = new ArrayList<>();
        full = false;
        return taken;
    }
}
