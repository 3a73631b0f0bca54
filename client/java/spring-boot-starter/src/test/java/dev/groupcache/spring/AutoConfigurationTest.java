// When the starter applies, and how it lives beside the application's own cache configuration.
package dev.groupcache.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.groupcache.Codec;
import dev.groupcache.FakeCluster;
import dev.groupcache.Group;
import dev.groupcache.GroupcacheClient;
import dev.groupcache.GroupcacheException;
import dev.groupcache.spring.library.Foreign;
import dev.groupcache.spring.shop.Methods;
import dev.groupcache.spring.shop.Scanning;
import dev.groupcache.spring.shop.Values;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.boot.autoconfigure.AutoConfigurationPackages;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.CachingConfigurer;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.cache.concurrent.ConcurrentMapCacheManager;
import org.springframework.cache.interceptor.CacheErrorHandler;
import org.springframework.cache.interceptor.SimpleCacheErrorHandler;
import org.springframework.cache.interceptor.SimpleKey;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.MapPropertySource;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.support.TransactionTemplate;

class AutoConfigurationTest {
    @RegisterExtension
    final Warnings warnings = new Warnings();

    private final FakeCluster fake = new FakeCluster();
    private final AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();

    @EnableCaching
    @Import(Methods.class)
    @ImportAutoConfiguration(GroupcacheAutoConfiguration.class)
    static class Application {}

    @AfterEach
    void close() {
        context.close();
    }

    private Methods start(Map<String, Object> properties) {
        context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("test", properties));
        AutoConfigurationPackages.register(context, Values.class.getPackageName());
        context.register(Application.class);
        context.refresh();
        return context.getBean(Methods.class);
    }

    private Methods startWithFake(Map<String, Object> properties) {
        context.registerBean(GroupcacheClient.class, fake::newClient);
        return start(properties);
    }

    private void addLocalManager() {
        context.registerBean("localCaches", CacheManager.class, () -> new ConcurrentMapCacheManager());
    }

    @Test
    void withoutAnAddressItDoesNothing() {
        addLocalManager();
        start(Map.of());
        assertThat(context.getBeansOfType(GroupcacheCacheManager.class)).isEmpty();
    }

    @Test
    void cacheTypeNoneTurnsItOff() {
        addLocalManager();
        startWithFake(Map.of("spring.cache.type", "none"));
        assertThat(context.getBeansOfType(GroupcacheCacheManager.class)).isEmpty();
    }

    @Test
    void theApplicationsManagerStaysItsDefaultAndOneMethodCanUseBoth() {
        addLocalManager();
        Methods methods = startWithFake(Map.of());
        methods.get(1, () -> "local");
        assertThat(fake.keys("spring")).isEmpty();
        assertThat(warnings.all()).singleElement().asString().contains("tenant").doesNotContain("remove");
        methods.mixed(2, "both");
        Cache local = context.getBean(CacheManager.class).getCache("local");
        assertThat(local.get(2, String.class)).isEqualTo("both");
        local.clear();
        assertThat(methods.mixed(2, "again")).isEqualTo("both");
    }

    @Test
    void propertiesChooseTheGroupsAndTheFormat() {
        Methods methods = startWithFake(
                Map.of("groupcache.group", "shop", "groupcache.caches.ab.group", "other", "groupcache.format", "json"));
        methods.get(1, () -> new Values.Plain("tea"));
        methods.other(2, () -> "cake");
        assertThat(methods.get(1, () -> "again")).isEqualTo(new Values.Plain("tea"));
        assertThat(methods.other(2, () -> "again")).isEqualTo("cake");
        assertThat(fake.keys("shop")).containsExactly("a:1");
        assertThat(fake.keys("other")).containsExactly("ab:2");
    }

    @Test
    void theApplicationsErrorHandlerGetsFailedEvictions() {
        List<Object> failed = new ArrayList<>();
        context.registerBean(CachingConfigurer.class, () -> onEvictError(failed::add));
        Methods methods = startWithFake(Map.of());
        fake.setAvailable(false);
        methods.evict(7);
        assertThat(failed).containsExactly(7);
        DataSource database = new DriverManagerDataSource("jdbc:h2:mem:");
        new TransactionTemplate(new DataSourceTransactionManager(database)).executeWithoutResult(status -> {
            methods.evict(8);
            methods.evict(9);
        });
        assertThat(failed).containsExactly(7, 8, 9);
    }

    @Test
    void allWritesOfAMethodThatFailInAnOutageTakeEffectAfterIt() {
        Methods methods = startWithFake(Map.of());
        methods.both(1, () -> "old");
        methods.brief(1, "old");
        assertThat(fake.keys("spring")).contains("a:1", "brief:1");
        Waiting.eventually().until(() -> fake.keys("spring").contains("ab:1"));
        fake.setAvailable(false);
        assertThatThrownBy(() -> methods.putAndEvict(1, "new")).isInstanceOf(GroupcacheException.class);
        fake.setAvailable(true);
        Waiting.eventually().until(() -> fake.keys("spring").isEmpty());
    }

    @Test
    void theClientClosesAfterABeanThatEvictsWhileItIsDestroyed() {
        AtomicReference<Methods> methods = new AtomicReference<>();
        context.registerBean(DisposableBean.class, () -> () -> methods.get().evict(1));
        methods.set(startWithFake(Map.of()));
        methods.get().get(1, () -> "old");
        Group<String> group = context.getBean(GroupcacheClient.class).group("spring", Codec.string());
        assertThat(group.get("a:1")).isPresent();
        context.close();
        assertThat(fake.keys("spring")).isEmpty();
        assertThatThrownBy(() -> group.get("a:1")).hasMessageContaining("closed");
    }

    @Test
    void aCacheTellsTheKeyOfAnEntryInItsGroup() {
        startWithFake(Map.of()).get(new SimpleKey(7L, "x"), () -> "value");
        GroupcacheCache cache = context.getBean(GroupcacheCacheManager.class).getCache("a");
        assertThat(fake.keys("spring")).containsExactly(cache.keyOf(new SimpleKey(7L, "x")));
        assertThatThrownBy(() -> cache.keyOf(new Object())).isInstanceOf(IllegalArgumentException.class);
    }

    @Test
    void valuesMayComeFromThePackagesThatTheApplicationScansButNotFromAWholeDomain() {
        context.register(Scanning.class);
        Methods methods = startWithFake(Map.of("modules", "org, " + Foreign.class.getPackageName() + ".**"));
        methods.get(1, Foreign::new);
        methods.get(2, () -> new SimpleKey(2));
        assertThat(fake.keys("spring")).containsExactly("a:1");
    }

    @Test
    void callsThatDoLessThanOnRedisAreReportedOnce() {
        Methods methods = startWithFake(Map.of());
        Cache byHand = context.getBean(CacheManager.class).getCache("ab");
        assertThat(byHand.putIfAbsent(1, "first")).isNull();
        assertThat(byHand.putIfAbsent(1, "second").get()).isEqualTo("first");
        assertThat(warnings.all()).singleElement().asString().contains("putIfAbsent is not atomic");
        DataSource database = new DriverManagerDataSource("jdbc:h2:mem:");
        new TransactionTemplate(new DataSourceTransactionManager(database)).executeWithoutResult(status -> {
            methods.put(1, "evicts");
            byHand.put(1, "evicts");
        });
        assertThat(warnings.with("a put in a transaction")).hasSize(2);
    }

    @Test
    void aPatternAmongTheAllowedPackagesFailsTheStart() {
        assertThatThrownBy(() -> startWithFake(Map.of("groupcache.allowed-packages", "org.hibernate.*")))
                .rootCause()
                .hasMessageContaining("groupcache.allowed-packages");
    }

    private static CachingConfigurer onEvictError(Consumer<Object> handler) {
        return new CachingConfigurer() {
            @Override
            public CacheErrorHandler errorHandler() {
                return new SimpleCacheErrorHandler() {
                    @Override
                    public void handleCacheEvictError(RuntimeException error, Cache cache, Object key) {
                        handler.accept(key);
                    }
                };
            }
        };
    }
}
