// The counters of one cache, and its warnings.
package dev.groupcache.spring;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.LongAdder;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

final class CacheCounts {
    private static final Log LOG = LogFactory.getLog(GroupcacheCache.class);

    /** Bounds the log and the memory, because a warning can quote a cached entry. */
    private static final int MAX_WARNINGS = 50;

    final LongAdder hits = new LongAdder();
    final LongAdder misses = new LongAdder();
    final LongAdder puts = new LongAdder();
    final LongAdder removals = new LongAdder();
    final LongAdder errors = new LongAdder();
    final LongAdder uncached = new LongAdder();

    private final String cacheName;
    private final Set<String> warnings = ConcurrentHashMap.newKeySet();

    CacheCounts(String cacheName) {
        this.cacheName = cacheName;
    }

    void notCached(String reason) {
        uncached.increment();
        warnOnce("a result is not cached, because " + reason);
    }

    void warnOnce(String warning) {
        warnOnce(warning, null);
    }

    /** Another cause does not repeat the warning. */
    void warnOnce(String warning, String cause) {
        if (warnings.size() < MAX_WARNINGS && warnings.add(warning)) {
            LOG.warn("Cache '" + cacheName + "': " + warning + (cause == null ? "" : ": " + cause));
        }
    }
}
