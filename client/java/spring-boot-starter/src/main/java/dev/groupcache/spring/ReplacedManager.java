// The settings of the cache manager that the starter has replaced.
package dev.groupcache.spring;

import java.util.function.Supplier;

interface ReplacedManager {
    ReplacedManager NONE = (cache, hasTtl, counts) -> () -> new byte[0];

    /**
     * Warns about the settings of a cache that no longer apply, and returns what computes its key prefix. That is empty
     * unless the application has configured one.
     */
    Supplier<byte[]> keyPrefixOf(String cache, boolean hasTtl, CacheCounts counts);
}
