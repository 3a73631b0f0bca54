// A cache that is moving from Redis to a group, while other processes may read either.
package dev.groupcache.spring;

import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.springframework.cache.Cache;

/** Reads and puts use the primary. Each change also evicts in the secondary, even if one of the two fails. */
record MigratingCache(Cache primary, Cache secondary) implements Cache {
    @Override
    public String getName() {
        return primary.getName();
    }

    @Override
    public Object getNativeCache() {
        return this;
    }

    @Override
    public ValueWrapper get(Object key) {
        return primary.get(key);
    }

    @Override
    public <T> T get(Object key, Class<T> type) {
        return primary.get(key, type);
    }

    @Override
    public <T> T get(Object key, Callable<T> loader) {
        return primary.get(key, loader);
    }

    /** The callers of a RedisCache expect a future even for a miss. */
    @Override
    public CompletableFuture<?> retrieve(Object key) {
        CompletableFuture<?> found = primary.retrieve(key);
        return found == null ? CompletableFuture.completedFuture(null) : found;
    }

    @Override
    public <T> CompletableFuture<T> retrieve(Object key, Supplier<CompletableFuture<T>> loader) {
        return primary.retrieve(key, loader);
    }

    @Override
    public void put(Object key, Object value) {
        both(() -> primary.put(key, value), () -> secondary.evict(key));
    }

    @Override
    public ValueWrapper putIfAbsent(Object key, Object value) {
        ValueWrapper existing = primary.putIfAbsent(key, value);
        if (existing == null) {
            secondary.evict(key);
        }
        return existing;
    }

    @Override
    public void evict(Object key) {
        both(() -> primary.evict(key), () -> secondary.evict(key));
    }

    @Override
    public void clear() {
        both(primary::clear, secondary::clear);
    }

    @Override
    public boolean evictIfPresent(Object key) {
        try {
            return primary.evictIfPresent(key);
        } finally {
            secondary.evictIfPresent(key);
        }
    }

    @Override
    public boolean invalidate() {
        try {
            return primary.invalidate();
        } finally {
            secondary.invalidate();
        }
    }

    static void both(Runnable first, Runnable second) {
        try {
            first.run();
        } finally {
            second.run();
        }
    }
}
