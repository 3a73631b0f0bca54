// What the application gets for an adopted cache.
package dev.groupcache.spring;

import org.springframework.cache.Cache;

/** It has the class of the cache that it replaces, because applications cast the result of {@code getCache}. */
interface AdoptedCache {
    /** The cache that serves its calls. */
    Cache delegate();

    static Cache unwrap(Cache cache) {
        return cache instanceof AdoptedCache adopted ? adopted.delegate() : cache;
    }
}
