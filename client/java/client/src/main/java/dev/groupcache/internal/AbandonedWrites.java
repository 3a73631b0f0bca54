// Writes that were canceled while an attempt was on its way. Later writes of their keys wait for its expiry (A4).
package dev.groupcache.internal;

import com.google.protobuf.ByteString;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** It ignores groups, because a group may have several names. An empty list stands for all keys. */
final class AbandonedWrites {
    // The table is not searched for expired attempts while it is smaller.
    private static final int MIN_PRUNED = 1024;

    private final Map<ByteString, Long> byKey = new HashMap<>();
    private long allKeys = System.nanoTime();
    private long latest = allKeys;
    private int sizeAfterPruning;

    void add(List<ByteString> keys, long expiry) {
        latest = Loop.later(latest, expiry);
        if (keys.isEmpty()) {
            allKeys = Loop.later(allKeys, expiry);
        }
        if (byKey.size() >= Math.max(MIN_PRUNED, 2 * sizeAfterPruning)) {
            byKey.values().removeIf(time -> Loop.until(time) <= 0);
            sizeAfterPruning = byKey.size();
        }
        for (ByteString key : keys) {
            byKey.merge(key, expiry, Loop::later);
        }
    }

    /** Returns when the last abandoned attempt for any of these keys expires, which may be in the past. */
    long expiry(List<ByteString> keys) {
        if (keys.isEmpty() || Loop.until(latest) <= 0) {
            return latest;
        }
        long expiry = allKeys;
        for (ByteString key : keys) {
            expiry = Loop.later(expiry, byKey.getOrDefault(key, expiry));
        }
        return expiry;
    }
}
