// Methods that throw, are slow or return too much, in groups whose settings decide what follows.
package dev.groupcache.spring;

import static dev.groupcache.spring.Deployment.newKey;
import static dev.groupcache.spring.Waiting.elsewhere;
import static dev.groupcache.spring.Waiting.eventually;
import static dev.groupcache.spring.Waiting.result;
import static dev.groupcache.spring.Waiting.spawn;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.Codec;
import dev.groupcache.Group;
import dev.groupcache.GroupcacheClient;
import dev.groupcache.spring.Waiting.Gate;
import dev.groupcache.spring.shop.Methods;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BiFunction;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import reactor.core.publisher.Mono;

@ExtendWith(Deployment.Shared.class)
class GroupSettingsIT {
    @RegisterExtension
    final Warnings warnings = new Warnings();

    private final String addresses;
    private final AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();

    GroupSettingsIT(Deployment deployment) {
        addresses = deployment.cluster().addresses();
    }

    @AfterEach
    void close() {
        context.close();
    }

    @ParameterizedTest
    @ValueSource(strings = {"refreshed", "stale-if-error"})
    void aCallerWhoseMethodThrowsGetsTheValueThatTheGroupStillServes(String group) {
        Methods methods = start(group, "50ms");
        Cache cache = context.getBean(CacheManager.class).getCache("a");
        List<BiFunction<String, Supplier<Object>, Object>> styles = List.of(
                methods::get,
                (key, body) -> result(methods.future(key, () -> spawn(body))),
                (key, body) -> methods.mono(key, Mono.fromSupplier(body)).block(),
                (key, body) -> cache.get(key, body::get),
                (key, body) -> result(cache.retrieve(key, () -> spawn(body))));
        for (BiFunction<String, Supplier<Object>, Object> style : styles) {
            String key = newKey();
            AtomicBoolean hasThrown = new AtomicBoolean();
            Supplier<Object> failing = () -> {
                hasThrown.set(true);
                throw new IllegalStateException("the database is down");
            };
            style.apply(key, () -> "good");
            eventually().until(() -> {
                assertThat(style.apply(key, failing)).isEqualTo("good");
                return hasThrown.get();
            });
            assertThat(style.apply(key, failing)).isEqualTo("good");
        }
        assertThat(warnings.with("Cache 'a'")).singleElement().asString().contains("the database is down");
    }

    @Test
    void theResultOfAMethodThatOutlastsItsLoadIsCached() {
        Methods methods = start("hasty", "1h");
        // On a busy host, the next call can overtake the result.
        eventually().until(() -> {
            String key = newKey();
            callSlowly(methods, key, () -> methods.evict("unrelated"));
            return methods.get(key, () -> "new").equals("late");
        });
    }

    @Test
    void aLateResultIsCachedAfterTheNextCallersLoadHasTimedOutToo() {
        Methods methods = start("hasty", "1h");
        Cache cache = context.getBean(CacheManager.class).getCache("a");
        eventually().until(() -> {
            String key = newKey();
            Gate next = new Gate();
            callSlowly(methods, key, () -> {
                spawn(() -> methods.get(key, () -> next.pass("next")));
                next.awaitArrival();
            });
            String cached = cache.get(key, String.class);
            next.open();
            return "late".equals(cached);
        });
    }

    @Test
    void aLateResultIsNotCachedIfItsKeyWasEvictedMeanwhile() {
        Methods methods = start("hasty", "1h");
        // On a busy host, the load can time out before the method starts.
        eventually().until(() -> {
            String key = newKey();
            callSlowly(methods, key, () -> methods.evict(key));
            assertThat(methods.get(key, () -> "new")).isEqualTo("new");
            return !warnings.with("loadTimeoutMilliseconds").isEmpty();
        });
    }

    @Test
    void aResultAboveTheGroupsLimitIsReported() {
        Methods methods = start("spring", "1h");
        methods.get(newKey(), () -> "x".repeat(1_200_000));
        eventually().until(() -> !warnings.with("maxValueBytes").isEmpty());
    }

    /** The method returns "late", after its load has timed out and {@code meanwhile} has run. */
    private void callSlowly(Methods methods, String key, Runnable meanwhile) {
        Group<byte[]> group = context.getBean(GroupcacheClient.class).group("hasty", Codec.bytes());
        Object value = methods.get(key, () -> {
            // A Get shares the running load, so it ends with the load's timeout.
            group.getAsync("a:\"" + key + "\"").handle((none, timeout) -> none).join();
            elsewhere(meanwhile);
            return "late";
        });
        assertThat(value).isEqualTo("late");
    }

    private Methods start(String group, String ttl) {
        Map<String, Object> properties = Map.of(
                "groupcache.address", addresses,
                "groupcache.group", group,
                "groupcache.ttl", ttl,
                "groupcache.read-timeout", "120s",
                "groupcache.write-timeout", "60s");
        context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("test", properties));
        context.register(AutoConfigurationTest.Application.class);
        context.refresh();
        return context.getBean(Methods.class);
    }
}
