// An application's RedisCacheManager keeps its meaning in a group, and on the way there.
package dev.groupcache.spring;

import static dev.groupcache.spring.Deployment.newKey;
import static dev.groupcache.spring.Tenants.as;
import static dev.groupcache.spring.Tenants.runAs;
import static dev.groupcache.spring.Waiting.eventually;
import static dev.groupcache.spring.Waiting.result;
import static dev.groupcache.spring.Waiting.spawn;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.groupcache.Codec;
import dev.groupcache.Group;
import dev.groupcache.GroupcacheClient;
import dev.groupcache.spring.library.Foreign;
import dev.groupcache.spring.shop.Methods;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.transaction.TransactionAwareCacheDecorator;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.data.redis.RedisConnectionFailureException;
import org.springframework.data.redis.cache.RedisCache;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.cache.RedisCacheWriter;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.support.TransactionTemplate;

@ExtendWith(Deployment.Shared.class)
class AdoptionIT {
    @RegisterExtension
    final Warnings warnings = new Warnings();

    private final GroupcacheClient client;
    private final FakeRedis redis = new FakeRedis();
    private final List<AnnotationConfigApplicationContext> contexts = new ArrayList<>();
    private final String key = newKey();

    /** It adds the tenant to the names that start with "a". The other names choose one setting each. */
    static class TenantManager extends RedisCacheManager {
        TenantManager(FakeRedis redis) {
            super(
                    RedisCacheWriter.nonLockingRedisCacheWriter(redis.connections()),
                    RedisCacheConfiguration.defaultCacheConfig().computePrefixWith(name -> name + ":"));
            setTransactionAware(true);
        }

        @Override
        public Cache getCache(String name) {
            String tenant = Tenants.CURRENT.get();
            return super.getCache(tenant != null && name.startsWith("a") ? name + ":" + tenant : name);
        }

        @Override
        protected RedisCache createRedisCache(String name, RedisCacheConfiguration given) {
            return switch (name) {
                case "subclass" -> new RedisCache(name, getCacheWriter(), given) {};
                case "writer" -> (RedisCache) new RedisCacheManager(forwardingWriter(), given).getCache(name);
                case "idle" -> super.createRedisCache(name, given.enableTimeToIdle());
                case "unprefixed" -> super.createRedisCache(name, given.disableKeyPrefix());
                case "no-nulls" -> super.createRedisCache(name, given.disableCachingNullValues());
                case "IN_PREFIX", "IN_KEY_SERIALIZER" ->
                    super.createRedisCache(name, Tenants.valueOf(name).settings());
                case "brief" ->
                    super.createRedisCache(
                            name, given.entryTtl((key, value) -> Duration.ofMillis(value.equals("brief") ? 50 : 0)));
                default -> super.createRedisCache(name.replace("#1h", ""), given);
            };
        }

        private RedisCacheWriter forwardingWriter() {
            return (RedisCacheWriter) Proxy.newProxyInstance(
                    getClass().getClassLoader(),
                    new Class<?>[] {RedisCacheWriter.class},
                    (self, method, arguments) -> method.invoke(getCacheWriter(), arguments));
        }
    }

    private record Application(Methods methods, CacheManager caches) {
        Cache cache(String name) {
            return caches.getCache(name);
        }
    }

    AdoptionIT(Deployment deployment) {
        client = deployment.second().bean(GroupcacheClient.class);
    }

    @AfterEach
    void close() {
        contexts.forEach(AnnotationConfigApplicationContext::close);
    }

    @Test
    void tenantsHaveTheirOwnEntriesAndAClearCoversWhatItDoesOnRedis() {
        Application application = start("done");
        Methods methods = application.methods();
        for (String tenant : List.of("1", "10")) {
            as(tenant, () -> methods.get(key, () -> "of " + tenant));
        }
        runAs("1", methods::evictAll);
        assertThat(as("1", () -> methods.get(key, () -> "new"))).isEqualTo("new");
        assertThat(as("10", () -> methods.get(key, () -> "new"))).isEqualTo("of 10");
        methods.evictAll();
        assertThat(as("10", () -> methods.get(key, () -> "newer"))).isEqualTo("newer");
        for (Tenants place : Tenants.values()) {
            Cache cache = application.cache(place.name());
            for (String tenant : List.of("a", "b")) {
                as(tenant, () -> cache.get(key, () -> "of " + tenant));
            }
            assertThat(as("a", () -> cache.get(key, String.class))).isEqualTo("of a");
            assertThat(as("b", () -> cache.get(key, String.class))).isEqualTo("of b");
            // The transaction ends on a thread without a tenant.
            transactions()
                    .executeWithoutResult(status -> List.of("a", "b").forEach(tenant -> runAs(tenant, cache::clear)));
            assertThat(as("a", () -> cache.get(key))).isNull();
            assertThat(as("b", () -> cache.get(key))).isNull();
        }
        assertThat(redis.values).isEmpty();
        assertThat(warnings.all()).isEmpty();
    }

    @Test
    void keysAreEqualIfTheyAreOnRedis() {
        Application application = start("done");
        Cache cache = application.cache("ab");
        String lengthy = key + "ü".repeat(2000);
        Map<Object, Object> equal = Map.of(7L, 7, 8, "8", UUID.fromString(key), key, lengthy, lengthy);
        equal.forEach((stored, evicted) -> {
            cache.put(stored, "old");
            cache.evict(lengthy + "other");
            assertThat(cache.get(evicted, String.class)).isEqualTo("old");
            cache.evict(evicted);
            assertThat(cache.get(stored)).isNull();
        });
        Cache alias = application.cache("ab#1h");
        assertThat(result(spawn(() -> alias.get(key, () -> cache.get(key, () -> "nested")))))
                .isEqualTo("nested");
        assertThat(cache.get(key, String.class)).isEqualTo("nested");
        transactions().executeWithoutResult(status -> {
            alias.evict(key);
            assertThat(cache.get(key)).isNull();
        });
    }

    @Test
    void ttlsAndTheRuleForNullsHold() {
        Application application = start("done");
        Cache brief = application.cache("brief");
        brief.put(key + "lasting", "lasting");
        brief.put(key + "put", "brief");
        brief.get(key, () -> "brief");
        eventually().until(() -> brief.get(key) == null && brief.get(key + "put") == null);
        assertThat(brief.get(key + "lasting")).isNotNull();
        application.methods().get(key, () -> null);
        assertThat(application.methods().get(key, () -> "again")).isNull();
        application.cache("no-nulls").get(key, () -> null);
        assertThat(application.cache("no-nulls").get(key)).isNull();
    }

    @Test
    void theSerializerGetsOnlyEntriesThatWereSignedForTheirKey() {
        Methods methods = start("done").methods();
        Methods stranger =
                start("done", "secret", "another secret, which is just as long").methods();
        Group<byte[]> raw = client.group("spring", Codec.bytes());
        methods.put(key, new Foreign());
        assertThat(methods.get(key, () -> "loaded")).isInstanceOf(Foreign.class);
        int restored = Foreign.RESTORED.get();
        assertThat(stranger.get(key, () -> "loaded")).isEqualTo("loaded");
        for (byte[] entry : List.of(raw.get("~a:" + key).orElseThrow(), new byte[3])) {
            raw.set("~a:other" + key, entry);
            assertThat(methods.get("other" + key, () -> "loaded")).isEqualTo("loaded");
        }
        assertThat(Foreign.RESTORED).hasValue(restored);
    }

    @Test
    void aSlowLoadDoesNotUndoAnEviction() {
        Methods methods = start("serve").methods();
        Waiting.Gate gate = new Waiting.Gate();
        CompletableFuture<Object> slow = spawn(() -> methods.get(key, () -> gate.pass("old")));
        gate.awaitArrival();
        methods.evict(key);
        gate.open();
        result(slow);
        assertThat(methods.get(key, () -> "new")).isEqualTo("new");
    }

    @Test
    void whatCannotBeAdoptedStaysInRedisAndSaysWhy() {
        Application application = start("done", "except", "check*");
        List<String> refused = List.of("subclass", "writer", "idle", "unprefixed");
        for (String name : refused) {
            application.cache(name).put(name, "value");
            assertThat(warnings.with("'" + name + "' stays in Redis")).hasSize(1);
        }
        application.cache("checkout#1h").put(1, "order");
        assertThat(redis.values).hasSize(refused.size() + 1).containsKey("checkout:1");
    }

    @Test
    void neighboringStagesSeeEachOthersChanges() {
        List<Methods> stages = List.of(
                start(null).methods(),
                start("prepare").methods(),
                start("serve").methods(),
                start("done").methods());
        List<Consumer<Methods>> changes =
                List.of(methods -> methods.evict(key), Methods::evictAll, methods -> methods.put(key, "new"));
        for (int stage = 1; stage < stages.size(); stage++) {
            List<Methods> pair = stages.subList(stage - 1, stage + 1);
            for (Methods writer : pair) {
                for (Consumer<Methods> change : changes) {
                    stages.get(1).evict(key);
                    pair.forEach(reader -> reader.get(key, () -> "old"));
                    // Neither miss has evicted the other's entry.
                    assertThat(pair)
                            .allMatch(reader -> reader.get(key, () -> "miss").equals("old"));
                    change.accept(writer);
                    assertThat(pair)
                            .allMatch(reader -> reader.get(key, () -> "new").equals("new"));
                }
            }
        }
        Methods served = stages.get(2);
        served.put(key, "cached");
        stages.get(1).get(key, () -> "a miss on Redis");
        assertThat(served.get(key, () -> "evicted")).isEqualTo("cached");
        redis.isDown = true;
        for (Methods writer : stages.subList(1, 3)) {
            served.get(key, () -> "old");
            assertThatThrownBy(() -> writer.evict(key)).isInstanceOf(RedisConnectionFailureException.class);
            assertThat(served.get(key, () -> "new")).isEqualTo("new");
        }
    }

    @Test
    void aCacheKeepsItsClassInEachStage() {
        for (String stage : List.of("prepare", "serve", "done")) {
            Application application = start(stage);
            RedisCache cache = (RedisCache) ((TransactionAwareCacheDecorator) application.cache("a")).getTargetCache();
            List<Runnable> removals = List.of(
                    () -> cache.evict(key),
                    () -> cache.evictIfPresent(key),
                    cache::clear,
                    cache::invalidate,
                    () -> cache.clear(key + "*"));
            for (Runnable removal : removals) {
                cache.put(key, "old");
                assertThat(application.methods().get(key, () -> "miss")).isEqualTo("old");
                removal.run();
                assertThat(application.methods().get(key, () -> "new")).isEqualTo("new");
                assertThat(cache.get(key, String.class)).isEqualTo("new");
            }
        }
    }

    @Test
    void bootsOwnManagerIsAdoptedWithItsPrefix() {
        Map<String, Object> properties = settings("done");
        properties.put("spring.cache.redis.key-prefix", "orders:");
        Application application =
                start(properties, context -> context.getBeanFactory().registerSingleton("redis", redis.connections()));
        application.methods().put(key, "order");
        assertThat(result(((RedisCache) application.cache("a")).retrieve(key)).get())
                .isEqualTo("order");
        assertThat(client.group("spring", Codec.bytes()).get("~orders:a::" + key))
                .isPresent();
    }

    @Test
    void incompleteSettingsOrAMissingManagerFailTheStart() {
        assertThatThrownBy(() -> start("done", "secret", "short")).rootCause().hasMessageContaining("secret");
        assertThatThrownBy(() -> start(settings("done"), context -> {})).hasMessageContaining("RedisCacheManager");
    }

    /** Without a stage, nothing is adopted. */
    private Application start(String stage) {
        return start(stage == null ? Map.of() : settings(stage), this::addManager);
    }

    private Application start(String stage, String property, String value) {
        Map<String, Object> properties = settings(stage);
        properties.put("groupcache.adopt." + property, value);
        return start(properties, this::addManager);
    }

    private Application start(Map<String, Object> properties, Consumer<AnnotationConfigApplicationContext> beans) {
        AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
        contexts.add(context);
        context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("test", properties));
        context.getBeanFactory().registerSingleton("client", client);
        beans.accept(context);
        context.register(AutoConfigurationTest.Application.class, ReplacedManagerTest.bootsCacheConfiguration());
        context.refresh();
        return new Application(context.getBean(Methods.class), context.getBean(RedisCacheManager.class));
    }

    private void addManager(AnnotationConfigApplicationContext context) {
        context.registerBean("cacheManager", TenantManager.class, () -> new TenantManager(redis));
    }

    private static Map<String, Object> settings(String stage) {
        return new HashMap<>(Map.of(
                "groupcache.near-cache-size",
                "0",
                "groupcache.adopt.managers.cacheManager.single-database",
                "true",
                "groupcache.adopt.caches",
                "*",
                "groupcache.adopt.stage",
                stage,
                "groupcache.adopt.secret",
                "s".repeat(32)));
    }

    private static TransactionTemplate transactions() {
        return new TransactionTemplate(new DataSourceTransactionManager(new DriverManagerDataSource("jdbc:h2:mem:")));
    }
}
