// An adopted cache that was a RedisCache.
package dev.groupcache.spring;

import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.springframework.cache.Cache;
import org.springframework.data.redis.cache.RedisCache;

/** Its configuration, writer and statistics are still those of Redis. */
final class AdoptedRedisCache extends RedisCache implements AdoptedCache {
    private final Cache delegate;

    AdoptedRedisCache(RedisCache original, Cache delegate) {
        super(original.getName(), original.getNativeCache(), original.getCacheConfiguration());
        this.delegate = delegate;
    }

    @Override
    public Cache delegate() {
        return delegate;
    }

    @Override
    public ValueWrapper get(Object key) {
        return delegate.get(key);
    }

    @Override
    public <T> T get(Object key, Class<T> type) {
        return delegate.get(key, type);
    }

    @Override
    public <T> T get(Object key, Callable<T> loader) {
        return delegate.get(key, loader);
    }

    /** Each delegate completes it with a wrapper or null. */
    @Override
    public CompletableFuture<ValueWrapper> retrieve(Object key) {
        return delegate.retrieve(key).thenApply(ValueWrapper.class::cast);
    }

    @Override
    public <T> CompletableFuture<T> retrieve(Object key, Supplier<CompletableFuture<T>> loader) {
        return delegate.retrieve(key, loader);
    }

    @Override
    public void put(Object key, Object value) {
        delegate.put(key, value);
    }

    @Override
    public ValueWrapper putIfAbsent(Object key, Object value) {
        return delegate.putIfAbsent(key, value);
    }

    @Override
    public void evict(Object key) {
        delegate.evict(key);
    }

    @Override
    public boolean evictIfPresent(Object key) {
        return delegate.evictIfPresent(key);
    }

    @Override
    public boolean invalidate() {
        return delegate.invalidate();
    }

    @Override
    public void clear() {
        delegate.clear();
    }

    /** A group has no patterns, so the whole cache is cleared, except in Redis while that serves the reads. */
    @Override
    public void clear(String pattern) {
        if (delegate instanceof MigratingCache migrating && migrating.primary() instanceof RedisCache redis) {
            MigratingCache.both(() -> redis.clear(pattern), migrating.secondary()::clear);
        } else {
            delegate.clear();
        }
    }
}
