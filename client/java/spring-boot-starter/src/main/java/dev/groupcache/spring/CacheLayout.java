// How the keys and values of a cache appear in its group.
package dev.groupcache.spring;

/** Each result can depend on the tenant of the calling thread. */
interface CacheLayout {
    String keyOf(Object key) throws NotCacheableException;

    /** What all keys of the cache start with. */
    String prefix();

    ValueCodec codecOf(Object key) throws NotCacheableException;
}
