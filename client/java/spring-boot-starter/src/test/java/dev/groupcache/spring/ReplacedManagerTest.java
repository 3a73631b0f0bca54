// What becomes of the settings of the cache manager that Boot would have created.
package dev.groupcache.spring;

import static dev.groupcache.spring.Tenants.as;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.Codec;
import dev.groupcache.FakeCluster;
import dev.groupcache.Group;
import dev.groupcache.GroupcacheClient;
import dev.groupcache.spring.shop.Methods;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.cache.CacheManager;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.util.ClassUtils;
import reactor.core.publisher.Mono;

class ReplacedManagerTest {
    @RegisterExtension
    final Warnings warnings = new Warnings();

    private final FakeCluster fake = new FakeCluster();
    private final GroupcacheClient rawClient = fake.newClient();
    private final Group<String> raw = rawClient.group("spring", Codec.string());
    private final List<AnnotationConfigApplicationContext> contexts = new ArrayList<>();

    @AfterEach
    void close() {
        contexts.forEach(AnnotationConfigApplicationContext::close);
        rawClient.close();
    }

    @ParameterizedTest
    @EnumSource
    void aTenantGetsOnlyItsOwnValues(Tenants place) {
        Methods methods = start(Map.of(), place.settings());
        assertThat(as("a", () -> methods.get(1, () -> "of a"))).isEqualTo("of a");
        assertThat(as("ab", () -> methods.get(1, () -> "of ab"))).isEqualTo("of ab");
        assertThat(methods.get(1, () -> "of nobody")).isEqualTo("of nobody");
        assertThat(as("a", () -> methods.get(1, () -> "again"))).isEqualTo("of a");
        Mono<Object> subscribedLater = as("b", () -> methods.mono(1, Mono.just("of b")));
        assertThat(as("a", subscribedLater::blockOptional).orElseThrow()).isEqualTo("of b");
        as("b", () -> methods.put(1, "put by b"));
        assertThat(as("b", () -> methods.get(1, () -> "again"))).isEqualTo("put by b");
        assertThat(as("a", () -> methods.get(1, () -> "of a"))).isEqualTo("of a");
        assertThat(warnings.with("key prefix from")).hasSize(1);
    }

    @Test
    void aPutThatEndsOnTheThreadOfAnotherTenantOnlyEvicts() {
        Methods methods = start(Map.of(), Tenants.IN_PREFIX.settings());
        as("a", () -> methods.put(1, "old"));
        CompletableFuture<Object> body = new CompletableFuture<>();
        CompletableFuture<Object> put = as("a", () -> methods.putFuture(1, body));
        as("b", () -> body.complete("of a"));
        Waiting.result(put);
        assertThat(fake.keys("spring")).isEmpty();
    }

    @Test
    void servicesWithPrefixesShareKeysAndEvictionsWithEarlierReleasesButNoValues() {
        Methods orders = start(Map.of("spring.cache.redis.key-prefix", "orders:"), null);
        Methods billing = start(Map.of("spring.cache.redis.key-prefix", "billing:"), null);
        raw.set("a:1", "Sof release 0.6");
        assertThat(orders.get(1, () -> "own")).isEqualTo("own");
        orders.evict(1);
        orders.get(1, () -> "order");
        assertThat(billing.get(1, () -> "bill")).isEqualTo("bill");
        assertThat(orders.get(1, () -> "again")).isEqualTo("order");
        raw.remove("a:1");
        assertThat(orders.get(1, () -> "new")).isEqualTo("new");
    }

    @Test
    void withoutAPrefixEntriesAreAsInEarlierReleasesAndNothingIsLogged() {
        start(Map.of(), null).put(1L, "Ann");
        assertThat(raw.get("a:1L")).hasValue("SAnn");
        assertThat(contexts.get(0).getBeansOfType(CacheManager.class)).hasSize(1);
        assertThat(warnings.all()).isEmpty();
    }

    @Test
    void aTtlThatDoesNotApplyIsReportedUnlessTheCacheHasOne() {
        RedisCacheConfiguration hour =
                RedisCacheConfiguration.defaultCacheConfig().entryTtl(Duration.ofHours(1));
        start(Map.of("groupcache.caches.ab.ttl", "1h"), hour).both(1, () -> "value");
        assertThat(warnings.all()).singleElement().asString().contains("Cache 'a'", "TTL", "groupcache.ttl");
    }

    @Test
    void propertiesOfRedisWithoutItsManagerAreReported() {
        start(Map.of("spring.cache.type", "simple", "spring.cache.redis.key-prefix", "orders:"), null);
        assertThat(warnings.all()).singleElement().asString().contains("spring.cache.redis has no effect");
    }

    /** The settings may be null. Any use of Redis fails. */
    private Methods start(Map<String, Object> properties, RedisCacheConfiguration settings) {
        AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
        contexts.add(context);
        context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("test", properties));
        context.registerBean(GroupcacheClient.class, fake::newClient);
        FakeRedis redis = new FakeRedis();
        redis.isDown = true;
        context.getBeanFactory().registerSingleton("redis", redis.connections());
        if (settings != null) {
            context.registerBean(RedisCacheConfiguration.class, () -> settings);
        }
        context.register(AutoConfigurationTest.Application.class, bootsCacheConfiguration());
        context.refresh();
        return context.getBean(Methods.class);
    }

    static Class<?> bootsCacheConfiguration() {
        String boot4 = "org.springframework.boot.cache.autoconfigure.CacheAutoConfiguration";
        String boot3 = "org.springframework.boot.autoconfigure.cache.CacheAutoConfiguration";
        return ClassUtils.resolveClassName(ClassUtils.isPresent(boot4, null) ? boot4 : boot3, null);
    }
}
