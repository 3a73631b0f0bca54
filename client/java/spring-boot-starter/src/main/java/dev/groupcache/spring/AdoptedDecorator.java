// An adopted cache of a transaction-aware manager.
package dev.groupcache.spring;

import org.springframework.cache.Cache;
import org.springframework.cache.transaction.TransactionAwareCacheDecorator;

/** The writes that its superclass would defer go to the delegate at once, which has its own rules for transactions. */
final class AdoptedDecorator extends TransactionAwareCacheDecorator implements AdoptedCache {
    private final Cache delegate;

    AdoptedDecorator(AdoptedRedisCache target, Cache delegate) {
        super(target);
        this.delegate = delegate;
    }

    @Override
    public Cache delegate() {
        return delegate;
    }

    @Override
    public void put(Object key, Object value) {
        delegate.put(key, value);
    }

    @Override
    public void evict(Object key) {
        delegate.evict(key);
    }

    @Override
    public void clear() {
        delegate.clear();
    }
}
