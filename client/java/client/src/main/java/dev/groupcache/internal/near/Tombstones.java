// A bounded memory of recent invalidations.
package dev.groupcache.internal.near;

import com.google.protobuf.ByteString;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * One thread writes, and any may read. An invalidation that is forgotten counts as covering everything, which costs
 * only the copies that nobody has read since.
 */
final class Tombstones {
    // About a thousand short names.
    private static final int GENERATION_BYTES = 64 << 10;
    private static final int NAME_OVERHEAD_BYTES = 64;

    private volatile State state = new State(new Generation(), new Generation(), 0);
    private volatile long latest;

    /** Replaced as a whole, so that a reader cannot miss a generation that is being forgotten. */
    private record State(Generation current, Generation previous, long forgotten) {}

    /** Maps names to the sequence of their last invalidation. */
    private static final class Generation {
        private final Map<ByteString, Long> keys = new ConcurrentHashMap<>();
        private final Map<String, Long> tags = new ConcurrentHashMap<>();
        private final Map<ByteString, Long> prefixes = new ConcurrentHashMap<>();
        private final Set<Integer> prefixLengths = ConcurrentHashMap.newKeySet();
        private int bytes;
        private long latest;

        boolean covers(ByteString key, List<String> keyTags, long since) {
            if (keys.getOrDefault(key, 0L) > since) {
                return true;
            }
            for (String tag : keyTags) {
                if (tags.getOrDefault(tag, 0L) > since) {
                    return true;
                }
            }
            for (int length : prefixLengths) {
                if (length <= key.size() && prefixes.getOrDefault(key.substring(0, length), 0L) > since) {
                    return true;
                }
            }
            return false;
        }

        <T> void add(Map<T, Long> names, T name, int size, long sequence) {
            if (names.put(name, sequence) == null) {
                bytes += NAME_OVERHEAD_BYTES + size;
            }
            latest = sequence;
        }
    }

    /** The sequence of the last invalidation that is recorded completely. */
    long latest() {
        return latest;
    }

    /** Whether an invalidation with a sequence above {@code since} may apply to an entry. */
    boolean cover(ByteString key, List<String> tags, long since) {
        State now = state;
        return now.forgotten > since || now.current.covers(key, tags, since) || now.previous.covers(key, tags, since);
    }

    void add(long sequence, List<ByteString> keys, List<String> tags, List<ByteString> prefixes) {
        if (keys.isEmpty() && tags.isEmpty() && prefixes.isEmpty()) {
            return;
        }
        if (state.current.bytes >= GENERATION_BYTES) {
            state = new State(new Generation(), state.current, Math.max(state.forgotten, state.previous.latest));
        }
        Generation current = state.current;
        for (ByteString key : keys) {
            current.add(current.keys, key, key.size(), sequence);
        }
        for (String tag : tags) {
            current.add(current.tags, tag, tag.length(), sequence);
        }
        for (ByteString prefix : prefixes) {
            current.add(current.prefixes, prefix, prefix.size(), sequence);
            current.prefixLengths.add(prefix.size());
        }
        latest = sequence;
    }

    void coverAll(long sequence) {
        state = new State(new Generation(), new Generation(), sequence);
        latest = sequence;
    }
}
