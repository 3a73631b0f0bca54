// What becomes of the settings of the cache manager that Boot would have created.
package dev.groupcache.spring;

import static dev.groupcache.spring.Tenants.as;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.github.benmanes.caffeine.cache.Caffeine;
import com.github.benmanes.caffeine.cache.Expiry;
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
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.cache.CacheManager;
import org.springframework.cache.concurrent.ConcurrentMapCache;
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
    void servicesWithPrefixesShareKeysAndEvictionsButNoValues() {
        Methods orders = start(Map.of("spring.cache.redis.key-prefix", "orders:"), null);
        Methods billing = start(Map.of("spring.cache.redis.key-prefix", "billing:"), null);
        raw.set("a:1", "Swithout a prefix");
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

    @ParameterizedTest
    @CsvSource({
        "redis, spring.cache.redis.time-to-live, 10m",
        "simple, spring.cache.redis.time-to-live, 10m",
        "caffeine, spring.cache.redis.time-to-live, 10m",
        "caffeine, spring.cache.caffeine.spec, expireAfterWrite=10m",
        "caffeine, spring.cache.caffeine.spec, 'expireAfterWrite=1h,expireAfterAccess=10m'"
    })
    void theTtlInBootsPropertiesAppliesToLoadsAndPuts(String provider, String property, String value) {
        Methods methods = start(Map.of("spring.cache.type", provider, property, value), null);
        methods.get(1, () -> "loaded");
        methods.put(2, "put");
        assertThat(raw.get("a:1")).hasValue("Sloaded");
        assertThat(keysAfter(9)).containsExactlyInAnyOrder("a:1", "a:2");
        assertThat(keysAfter(2)).isEmpty();
        assertThat(warnings.all()).isEmpty();
    }

    @Test
    void aTtlFunctionGetsTheKeyAndTheValueAndTheShorterTtlApplies() {
        RedisCacheConfiguration settings = RedisCacheConfiguration.defaultCacheConfig()
                .entryTtl((key, value) -> Duration.ofMinutes((int) key * (long) value));
        Methods methods = start(Map.of("groupcache.ttl", "1h"), settings);
        methods.get(0, () -> 5L);
        methods.get(2, () -> 5L);
        methods.get(100, () -> 5L);
        assertThat(methods.get(3, () -> "no number")).isEqualTo("no number");
        assertThat(warnings.all()).singleElement().asString().contains("TTL function");
        assertThat(keysAfter(9)).containsExactlyInAnyOrder("a:0", "a:2", "a:100");
        assertThat(keysAfter(2)).containsExactlyInAnyOrder("a:0", "a:100");
        assertThat(keysAfter(50)).isEmpty();
    }

    @Test
    void withAnExpiryOfCaffeineOnlyCachesWithTheirOwnTtlAreUsed() {
        Caffeine<Object, Object> builder =
                Caffeine.newBuilder().expireAfter(Expiry.creating((key, value) -> Duration.ofMinutes(1)));
        Map<String, Object> properties = Map.of("spring.cache.type", "caffeine", "groupcache.caches.ab.ttl", "1m");
        Methods methods = start(properties, builder);
        methods.get(1, () -> "value");
        methods.other(1, () -> "value");
        assertThat(fake.keys("spring")).containsExactly("ab:1");
        assertThat(warnings.all()).singleElement().asString().contains("Cache 'a'", "groupcache.ttl");
    }

    @Test
    void aProviderWhoseTtlsAreUnknownNeedsATtl() {
        ConcurrentMapCache cache = new ConcurrentMapCache("a");
        assertThatThrownBy(() -> start(Map.of(), cache)).rootCause().hasMessageContaining("groupcache.ttl");
        start(Map.of("groupcache.ttl", "1h"), cache).get(1, () -> "value");
        assertThat(fake.keys("spring")).containsExactly("a:1");
    }

    @Test
    void anAotBuildThatWouldLoseTheSettingsOfAManagerFails() {
        assertThatThrownBy(() -> start(Map.of("spring.aot.processing", "true"), null))
                .hasMessageContainingAll("AOT", "redis", "spring.cache.type=simple");
        start(Map.of("spring.aot.processing", "true", "spring.cache.type", "simple"), null)
                .get(1, () -> "value");
        assertThat(fake.keys("spring")).containsExactly("a:1");
    }

    @Test
    void aKeyPrefixOfRedisWithoutItsManagerIsReported() {
        start(Map.of("spring.cache.type", "simple", "spring.cache.redis.key-prefix", "orders:"), null);
        assertThat(warnings.all()).singleElement().asString().contains("spring.cache.redis.key-prefix has no effect");
    }

    private List<String> keysAfter(int moreMinutes) {
        fake.advance(Duration.ofMinutes(moreMinutes));
        return List.copyOf(fake.keys("spring"));
    }

    /** The bean with the provider's settings may be null. Any use of Redis fails. */
    private Methods start(Map<String, Object> properties, Object settings) {
        AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
        contexts.add(context);
        context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("test", properties));
        context.registerBean(GroupcacheClient.class, fake::newClient);
        FakeRedis redis = new FakeRedis();
        redis.isDown = true;
        context.getBeanFactory().registerSingleton("redis", redis.connections());
        if (settings != null) {
            context.getBeanFactory().registerSingleton("settings", settings);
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
