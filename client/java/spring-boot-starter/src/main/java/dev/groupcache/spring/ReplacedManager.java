// The settings of the cache manager that the starter has replaced.
package dev.groupcache.spring;

import java.time.Duration;
import java.util.function.BiFunction;
import java.util.function.Supplier;

interface ReplacedManager {
    ReplacedManager NONE = (cache, hasTtl, counts) -> Settings.NONE;

    /** Also warns about the settings that no longer apply. {@code hasTtl} tells of one under "groupcache". */
    Settings settingsOf(String cache, boolean hasTtl, CacheCounts counts);

    /**
     * @param keyPrefix its result is empty unless the application has configured one
     * @param ttl a function of the key and the value, which may return null. It is null if no entry expires
     */
    record Settings(Supplier<byte[]> keyPrefix, BiFunction<Object, Object, Duration> ttl) {
        static final Settings NONE = new Settings(() -> new byte[0], null);

        static Settings ofTtl(Duration ttl) {
            return new Settings(NONE.keyPrefix, (key, value) -> ttl);
        }
    }
}
