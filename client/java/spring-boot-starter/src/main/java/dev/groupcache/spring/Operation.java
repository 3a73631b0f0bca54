// One cache annotation of one call.
package dev.groupcache.spring;

import java.util.List;
import org.springframework.cache.Cache;
import org.springframework.cache.interceptor.CacheOperation;

/** Spring evaluates the expressions. A result is null before the method has run. */
interface Operation {
    CacheOperation getOperation();

    List<Cache> caches();

    default boolean usesOnlyGroupcache() {
        return caches().stream().allMatch(GroupcacheCache.class::isInstance);
    }

    boolean applies(Object result);

    /** Whether its condition holds, or depends on the result. */
    boolean mayApply();

    /** The opposite of {@code unless}. */
    boolean allows(Object result);

    Object key(Object result);
}
