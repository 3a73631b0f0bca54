// Reads the TTLs of Boot's CaffeineCacheManager.
package dev.groupcache.spring;

import com.github.benmanes.caffeine.cache.Policy;
import java.time.Duration;
import java.util.stream.Stream;
import org.springframework.cache.CacheManager;
import org.springframework.cache.caffeine.CaffeineCache;

record ReplacedCaffeineManager(CacheManager manager) implements ReplacedManager {
    @Override
    public Settings settingsOf(String name, boolean hasTtl, CacheCounts counts) {
        if (!(manager.getCache(name) instanceof CaffeineCache cache)) {
            return Settings.NONE;
        }
        Policy<Object, Object> policy = cache.getNativeCache().policy();
        if (policy.expireVariably().isPresent() && !hasTtl) {
            counts.warnOnce("nothing is cached, because the starter cannot apply Caffeine's Expiry."
                    + " Set groupcache.ttl, or the cache's own ttl");
            return Settings.ofTtl(Duration.ZERO);
        }
        // Reads do not renew an entry, so the time after its last access counts from its load.
        return Stream.concat(policy.expireAfterWrite().stream(), policy.expireAfterAccess().stream())
                .map(Policy.FixedExpiration::getExpiresAfter)
                .min(Duration::compareTo)
                .map(Settings::ofTtl)
                .orElse(Settings.NONE);
    }
}
