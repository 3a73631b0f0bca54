// A cache in Redis whose evictions wait for the reply.
package dev.groupcache.spring;

import org.springframework.cache.Cache;
import org.springframework.cache.transaction.TransactionAwareCacheDecorator;
import org.springframework.data.redis.cache.RedisCache;

/** Spring Data Redis 4 evicts and clears in the background, and drops any failure. */
final class ImmediateRedisCache extends RedisCache {
    private final RedisCache original;

    private ImmediateRedisCache(RedisCache original) {
        super(original.getName(), original.getNativeCache(), original.getCacheConfiguration());
        this.original = original;
    }

    /** A transaction-aware cache still defers its evictions to the commit. */
    static Cache of(Cache cache) {
        return cache instanceof TransactionAwareCacheDecorator decorator
                ? new TransactionAwareCacheDecorator(of(decorator.getTargetCache()))
                : new ImmediateRedisCache((RedisCache) cache);
    }

    @Override
    public void evict(Object key) {
        original.evictIfPresent(key);
    }

    @Override
    public void clear() {
        original.invalidate();
    }
}
