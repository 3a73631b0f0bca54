// Micrometer's standard meters for one cache, and three of our own.
package dev.groupcache.spring;

import io.micrometer.core.instrument.FunctionCounter;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.Tags;
import io.micrometer.core.instrument.binder.cache.CacheMeterBinder;
import java.util.concurrent.atomic.LongAdder;

final class CacheMeters extends CacheMeterBinder<GroupcacheCache> {
    private final CacheCounts counts;

    /** Has the tags that Boot gives to other caches, because Prometheus needs the same ones for each name. */
    CacheMeters(GroupcacheCache cache) {
        super(cache, cache.getName(), Tags.of("cache.manager", "groupcache", "name", cache.getName()));
        counts = cache.store().counts();
    }

    @Override
    protected Long size() {
        return null;
    }

    @Override
    protected long hitCount() {
        return counts.hits.sum();
    }

    @Override
    protected Long missCount() {
        return counts.misses.sum();
    }

    @Override
    protected Long evictionCount() {
        return null;
    }

    @Override
    protected long putCount() {
        return counts.puts.sum();
    }

    @Override
    protected void bindImplementationSpecificMetrics(MeterRegistry registry) {
        count(registry, "cache.removals", counts.removals, "Evicted keys, and evictions of all entries");
        count(registry, "cache.errors", counts.errors, "Reads and writes that the nodes did not serve");
        count(registry, "cache.uncached", counts.uncached, "Keys and results that could not be cached");
    }

    private void count(MeterRegistry registry, String name, LongAdder counter, String description) {
        FunctionCounter.builder(name, counter, LongAdder::sum)
                .tags(getTagsWithCacheName())
                .description(description)
                .register(registry);
    }
}
