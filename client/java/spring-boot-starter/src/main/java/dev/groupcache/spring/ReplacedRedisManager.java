// Reads the key prefixes and TTLs of Boot's RedisCacheManager. It never connects to Redis.
package dev.groupcache.spring;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.function.BiFunction;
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
    public Settings settingsOf(String name, boolean hasTtl, CacheCounts counts) {
        Cache cache = manager.getCache(name);
        if (cache instanceof TransactionAwareCacheDecorator decorator) {
            cache = decorator.getTargetCache();
        }
        if (!(cache instanceof RedisCache redis)) {
            return Settings.NONE;
        }
        RedisCacheConfiguration settings = redis.getCacheConfiguration();
        Class<?> writer = redis.getNativeCache().getClass();
        if (writer.getPackage() != RedisCacheWriter.class.getPackage()) {
            counts.warnOnce(writer.getName() + " does not apply. If it separates tenants, add the tenant to the key");
        }
        return new Settings(keyPrefix(name, settings, counts), ttl(settings.getTtlFunction()));
    }

    private static BiFunction<Object, Object, Duration> ttl(RedisCacheWriter.TtlFunction function) {
        if (function.equals(RedisCacheWriter.TtlFunction.persistent())) {
            return null;
        }
        return (key, value) -> {
            Duration ttl = function.getTimeToLive(key, value);
            // Redis keeps an entry whose TTL is not positive.
            return ttl != null && ttl.compareTo(Duration.ZERO) > 0 ? ttl : null;
        };
    }

    private static Supplier<byte[]> keyPrefix(String name, RedisCacheConfiguration settings, CacheCounts counts) {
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
