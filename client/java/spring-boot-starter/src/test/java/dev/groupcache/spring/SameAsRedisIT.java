// A manager's own methods, its serializer and its failures have the effect in each stage that they have on Redis.
package dev.groupcache.spring;

import static dev.groupcache.spring.Tenants.as;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.groupcache.spring.shop.Methods;
import dev.groupcache.spring.shop.Values;
import java.lang.reflect.Method;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.cache.Cache;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.dao.DataAccessException;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.cache.RedisCacheWriter;
import org.springframework.data.redis.serializer.RedisSerializationContext.SerializationPair;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

@ExtendWith(Deployment.Shared.class)
class SameAsRedisIT {
    @AutoClose
    private static final RedisServer REDIS = new RedisServer();

    @AutoClose
    private final Stages stages;

    @EnableCaching
    @Import(Methods.class)
    static class Application {}

    /** It adds the tenant to each name, and has methods that use its own caches. */
    static class TenantManager extends RedisCacheManager {
        private int clears;

        TenantManager() {
            this(RedisServer.immediateWriter(REDIS.connections()));
        }

        TenantManager(RedisCacheWriter writer) {
            super(writer, RedisCacheConfiguration.defaultCacheConfig());
        }

        @Override
        public Cache getCache(String name) {
            String tenant = Tenants.CURRENT.get();
            return tenant == null || name.contains(":") ? super.getCache(name) : getCache(name + ":" + tenant);
        }

        public Object read(String cache, Object key) {
            return getCache(cache).get(key, Object.class);
        }

        void evict(String cache, Object key) {
            getCache(cache).evict(key);
        }

        public final int clearAll() {
            getCacheNames().forEach(name -> getCache(name).clear());
            return ++clears;
        }

        /** Overrides the method of Spring 7, and like that does not call this class's getCache. */
        public void resetCaches() {
            getCacheNames().forEach(name -> lookupCache(name).clear());
        }
    }

    static class Typed {
        @Cacheable(cacheNames = "list", key = "1")
        public List<Values.Plain> list(String name) {
            return List.of(new Values.Plain(name));
        }

        @Cacheable(cacheNames = "optional", key = "1")
        public Optional<Values.Plain> optional(String name) {
            return Optional.of(new Values.Plain(name));
        }

        @Cacheable(cacheNames = "number", key = "1")
        public long number(long value) {
            return value;
        }
    }

    /** Like JSON without type information, it returns maps for objects, and the smallest type for a number. */
    static class UntypedJson implements RedisSerializer<Object> {
        @Override
        public byte[] serialize(Object value) {
            return RedisSerializer.java().serialize(untyped(value));
        }

        @Override
        public Object deserialize(byte[] bytes) {
            return RedisSerializer.java().deserialize(bytes);
        }

        private static Object untyped(Object value) {
            if (value instanceof List<?> list) {
                return list.stream().map(UntypedJson::untyped).toList();
            }
            return value instanceof Long number ? (Object) number.intValue() : Map.of("text", value.toString());
        }
    }

    SameAsRedisIT(Deployment deployment) {
        stages = new Stages(deployment, REDIS);
    }

    @Test
    void aSubclassReachesTheSameEntriesThroughItsOwnGetCache() {
        stages.set("groupcache.caches.a.group", "refreshed");
        List<String> observed = stages.compare(
                application(TenantManager::new),
                run -> as("x", () -> {
                    TenantManager manager = run.bean(TenantManager.class);
                    for (String name : List.of("a", "kept")) {
                        Cache cache = manager.getCache(name);
                        cache.put(1, "old");
                        run.observe("read", () -> manager.read(name, 1));
                        manager.evict(name, 1);
                        run.observe("after evict", () -> cache.get(1));
                        cache.put(1, "old");
                        run.observe("clearAll", manager::clearAll);
                        run.observe("after clearAll", () -> cache.get(1));
                    }
                    return null;
                }));
        assertThat(observed)
                .contains("read: old", "clearAll: 2")
                .filteredOn(step -> step.startsWith("after"))
                .allMatch(step -> step.endsWith("null"));
    }

    @Test
    void aSubclassEvictsFromACacheThatItsProcessHasNotUsed() {
        Methods methods = stages.start("done", application(TenantManager::new)).getBean(Methods.class);
        methods.put(1, "old");
        stages.start("done", application(TenantManager::new))
                .getBean(TenantManager.class)
                .evict("a", 1);
        assertThat(methods.get(1, () -> "new")).isEqualTo("new");
    }

    @Test
    void resetCachesClearsAllCaches() {
        stages.set("groupcache.caches.a.group", "refreshed");
        // Before Spring 7, only a subclass can have the method.
        boolean isInherited = ClassUtils.hasMethod(RedisCacheManager.class, "resetCaches");
        List<String> observed =
                stages.compare(application(isInherited ? () -> builder().build() : TenantManager::new), run -> {
                    RedisCacheManager manager = run.bean(RedisCacheManager.class);
                    List<Cache> caches =
                            List.of(manager.getCache("a"), manager.getCache("ab"), manager.getCache("kept"));
                    caches.forEach(cache -> cache.put(1, "old"));
                    Method reset = ClassUtils.getMethod(manager.getClass(), "resetCaches");
                    ReflectionUtils.makeAccessible(reset);
                    ReflectionUtils.invokeMethod(reset, manager);
                    caches.forEach(cache -> run.observe(cache.getName(), () -> cache.get(1)));
                });
        assertThat(observed).containsExactly("a: null", "ab: null", "kept: null");
    }

    @Test
    void valuesThatTheSerializerReturnsInOtherTypesAreHits() {
        RedisCacheConfiguration untyped = RedisCacheConfiguration.defaultCacheConfig()
                .serializeValuesWith(SerializationPair.fromSerializer(new UntypedJson()));
        List<String> observed = stages.compare(
                application(() -> builder().cacheDefaults(untyped).build())
                        .andThen(context -> context.register(Typed.class)),
                run -> {
                    Typed typed = run.bean(Typed.class);
                    for (int call : List.of(1, 2)) {
                        run.observe("list", () -> typed.list("call " + call));
                        run.observe("optional", () -> typed.optional("call " + call));
                        run.observe("number", () -> typed.number(call));
                    }
                });
        assertThat(observed).noneMatch(step -> step.contains("2") || step.contains("threw"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void inServeAChangeThatRedisRefusesThrowsAndStillReachesTheGroup(boolean isTransactionAware) {
        RedisCacheManager manager = RedisCacheManager.create(REDIS.connections());
        manager.setTransactionAware(isTransactionAware);
        Methods methods = stages.start("serve", application(() -> manager)).getBean(Methods.class);
        List<Runnable> changes = List.of(() -> methods.evict(1), methods::evictAll, () -> methods.put(1, "new"));
        for (Runnable change : changes) {
            methods.evict(1);
            methods.get(1, () -> "old");
            REDIS.refusingRemovals(() -> assertThatThrownBy(change::run).isInstanceOf(DataAccessException.class));
            assertThat(methods.get(1, () -> "new")).isEqualTo("new");
        }
    }

    private static RedisCacheManager.RedisCacheManagerBuilder builder() {
        return RedisCacheManager.builder(RedisServer.immediateWriter(REDIS.connections()));
    }

    private static Consumer<AnnotationConfigApplicationContext> application(Supplier<RedisCacheManager> manager) {
        return context -> {
            context.register(Application.class);
            context.registerBean(RedisCacheManager.class, manager);
        };
    }
}
