// The tenant of a thread, and the places in which applications add it to their keys on Redis.
package dev.groupcache.spring;

import java.util.function.Supplier;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.data.redis.serializer.RedisSerializationContext.SerializationPair;
import org.springframework.data.redis.serializer.StringRedisSerializer;

enum Tenants {
    IN_PREFIX,
    IN_KEY_SERIALIZER;

    static final ThreadLocal<String> CURRENT = new ThreadLocal<>();

    /** They throw on a thread without a tenant. */
    RedisCacheConfiguration settings() {
        RedisCacheConfiguration defaults = RedisCacheConfiguration.defaultCacheConfig();
        if (this == IN_PREFIX) {
            return defaults.computePrefixWith(name -> CURRENT.get().concat(":" + name + ":"));
        }
        return defaults.serializeKeysWith(SerializationPair.fromSerializer(new StringRedisSerializer() {
            @Override
            public byte[] serialize(String key) {
                return super.serialize(key.concat(CURRENT.get()));
            }
        }));
    }

    static <T> T as(String tenant, Supplier<T> call) {
        CURRENT.set(tenant);
        try {
            return call.get();
        } finally {
            CURRENT.remove();
        }
    }

    static void runAs(String tenant, Runnable call) {
        as(tenant, () -> {
            call.run();
            return null;
        });
    }
}
