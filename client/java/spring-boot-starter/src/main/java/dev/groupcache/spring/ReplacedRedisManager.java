// Reads the key prefixes and TTLs of Boot's RedisCacheManager. It never connects to Redis.
package dev.groupcache.spring;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.function.Supplier;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.transaction.TransactionAwareCacheDecorator;
import org.springframework.data.redis.cache.RedisCache;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.data.redis.cache.RedisCacheWriter;
import org.springframework.data.redis.util.ByteUtils;

record ReplacedRedisManager(CacheManager manager) implements ReplacedManager {
    private static final String SOURCES = "spring.cache.redis or RedisCacheConfiguration";

    @Override
    public Supplier<byte[]> keyPrefixOf(String name, boolean hasTtl, CacheCounts counts) {
        Cache cache = manager.getCache(name);
        if (cache instanceof TransactionAwareCacheDecorator decorator) {
            cache = decorator.getTargetCache();
        }
        if (!(cache instanceof RedisCache redis)) {
            return NONE.keyPrefixOf(name, hasTtl, counts);
        }
        RedisCacheConfiguration settings = redis.getCacheConfiguration();
        if (!hasTtl && !settings.getTtlFunction().equals(RedisCacheWriter.TtlFunction.persistent())) {
            counts.warnOnce("its TTL from " + SOURCES + " does not apply. Set groupcache.ttl, or the cache's own ttl");
        }
        Class<?> writer = redis.getNativeCache().getClass();
        if (writer.getPackage() != RedisCacheWriter.class.getPackage()) {
            counts.warnOnce(writer.getName() + " does not apply. If it separates tenants, add the tenant to the key");
        }
        byte[] usual = (name + "::").getBytes(StandardCharsets.UTF_8);
        return () -> {
            // The key serializer can add a tenant, too.
            String text = settings.usePrefix() ? settings.getKeyPrefixFor(name) : name + "::";
            byte[] prefix =
                    ByteUtils.getBytes(settings.getKeySerializationPair().write(text));
            if (Arrays.equals(prefix, usual)) {
                return new byte[0];
            }
            counts.warnOnce("its key prefix from " + SOURCES + " is not part of its keys. Callers with different"
                    + " prefixes never get each other's values, but only one of them can have a key cached. Add the"
                    + " tenant to the key, give each service its own group, or set groupcache.adopt");
            return prefix;
        };
    }
}
