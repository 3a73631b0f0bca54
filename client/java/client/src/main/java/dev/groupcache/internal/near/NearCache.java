// The copies of one group, from all nodes. C1 to C13 in this package are the rules in lending.proto.
package dev.groupcache.internal.near;

import com.github.benmanes.caffeine.cache.Cache;
import com.github.benmanes.caffeine.cache.Caffeine;
import com.github.benmanes.caffeine.cache.Policy;
import com.google.protobuf.ByteString;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;

/** Only the I/O thread stores and removes copies. Any thread may read. */
public final class NearCache {
    // Most misses of a full cache are for cold keys, whose loans would cost CPU time and be evicted unread.
    private static final int MISSES_PER_LOAN = 8;

    private final Cache<String, Copy> copies;
    private final AtomicLong evictions = new AtomicLong();
    // It increases after each invalidation of keys has deleted their copies.
    private final AtomicLong deletions = new AtomicLong();
    // Whether the last copy that was stored has caused an eviction.
    private volatile boolean full;

    public NearCache(long maxBytes) {
        copies = Caffeine.newBuilder()
                .maximumWeight(maxBytes)
                .<String, Copy>weigher((key, copy) -> copy.weight())
                // Evicting in the caller keeps large values from piling up, and wakes no other thread.
                .executor(Runnable::run)
                .evictionListener((key, copy, cause) -> countEviction())
                .build();
    }

    /** Returns a valid copy, or null. */
    public Copy get(String key) {
        long deletionsBefore = deletions.get();
        Copy copy = copies.getIfPresent(key);
        if (copy == null) {
            return null;
        }
        Moment now = Moment.now();
        if (!copy.isValid(now)) {
            return null;
        }
        // A Remove does not wait for an expired lease. So its invalidation and a renewal may both have arrived between
        // finding the copy and checking its lease.
        if (deletions.get() != deletionsBefore && copies.policy().getIfPresentQuietly(key) != copy) {
            return null;
        }
        copy.countHit(now);
        return copy;
    }

    /** Whether a miss should ask for a loan. A full cache replaces its invalid copies, and samples other keys. */
    public boolean wants(String key) {
        return !full
                || ThreadLocalRandom.current().nextInt(MISSES_PER_LOAN) == 0
                || copies.policy().getIfPresentQuietly(key) != null;
    }

    public void resize(long maxBytes) {
        if (eviction().getMaximum() != maxBytes) {
            eviction().setMaximum(maxBytes);
        }
    }

    public long entries() {
        return copies.estimatedSize();
    }

    public long bytes() {
        return eviction().weightedSize().orElseThrow();
    }

    public long evictions() {
        return evictions.get();
    }

    void put(String key, Copy copy) {
        full = false;
        copies.put(key, copy);
    }

    void delete(List<ByteString> keys) {
        for (ByteString key : keys) {
            copies.invalidate(key.toStringUtf8());
        }
        deletions.incrementAndGet();
    }

    private void countEviction() {
        evictions.incrementAndGet();
        full = true;
    }

    private Policy.Eviction<String, Copy> eviction() {
        return copies.policy().eviction().orElseThrow();
    }
}
