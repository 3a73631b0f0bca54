// Tenants with separate Redis databases never get each other's values, or old ones, in any stage.
package dev.groupcache.spring;

import static dev.groupcache.spring.Tenants.as;
import static dev.groupcache.spring.Tenants.runAs;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.groupcache.spring.shop.Methods;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.CachingConfigurer;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.cache.interceptor.CacheResolver;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.RedisConnection;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

@ExtendWith(Deployment.Shared.class)
class TenantDatabasesIT {
    @AutoClose
    private static final RedisServer REDIS = new RedisServer();

    private static final Map<String, RedisConnectionFactory> DATABASES =
            Map.of("x", REDIS.newConnections(1), "y", REDIS.newConnections(2));

    @RegisterExtension
    final Warnings warnings = new Warnings();

    @AutoClose
    private final Stages stages;

    @EnableCaching
    @Import(Methods.class)
    static class Application {}

    /** The ways in which an application reaches its tenant's database. */
    enum Routing implements Consumer<AnnotationConfigApplicationContext> {
        MANAGERS,
        PROTOTYPES,
        CONNECTION_FACTORY,
        SUBCLASS;

        @Override
        public void accept(AnnotationConfigApplicationContext context) {
            switch (this) {
                case MANAGERS ->
                    DATABASES.forEach((tenant, database) ->
                            context.registerBean(tenant, CacheManager.class, () -> manager(database)));
                case PROTOTYPES ->
                    context.registerBean(
                            "routed",
                            CacheManager.class,
                            () -> manager(database()),
                            bean -> bean.setScope("prototype"));
                case CONNECTION_FACTORY ->
                    context.registerBean("routed", CacheManager.class, () -> manager(new RoutingFactory()));
                case SUBCLASS -> context.registerBean("routed", CacheManager.class, RoutingManager::new);
            }
            resolveBy(context, () -> this == MANAGERS ? Tenants.CURRENT.get() : "routed");
        }
    }

    static class RoutingFactory extends LettuceConnectionFactory {
        @Override
        public RedisConnection getConnection() {
            return database().getConnection();
        }
    }

    static class RoutingManager extends RedisCacheManager {
        RoutingManager() {
            super(RedisServer.immediateWriter(REDIS.connections()), RedisCacheConfiguration.defaultCacheConfig());
        }

        @Override
        public Cache getCache(String name) {
            return manager(database()).getCache(name);
        }
    }

    TenantDatabasesIT(Deployment deployment) {
        stages = new Stages(deployment, REDIS);
    }

    @ParameterizedTest
    @EnumSource
    void eachTenantGetsItsOwnValues(Routing routing) {
        List<String> observed = stages.compare(routing, run -> {
            Methods methods = run.bean(Methods.class);
            for (String tenant : List.of("x", "y", "x")) {
                run.observe(tenant, () -> as(tenant, () -> methods.get(1, () -> "of " + tenant)));
            }
            runAs("y", () -> methods.put(1, "put by y"));
            run.observe("x", () -> as("x", () -> methods.get(1, () -> "of x")));
        });
        assertThat(observed).containsExactly("x: of x", "y: of y", "x: of x", "x: of x");
        assertThat(warnings.with("'a' stays in Redis, and later stages will not cache it"))
                .isNotEmpty();
        assertThat(warnings.with("'a' is not cached")).isNotEmpty();
    }

    @ParameterizedTest
    @EnumSource
    void laterStagesReadNothingFromRedisButEvictThere(Routing routing) {
        Methods onRedis = stages.start("prepare", routing).getBean(Methods.class);
        for (String stage : List.of("serve", "done")) {
            Methods methods = stages.start(stage, routing).getBean(Methods.class);
            DATABASES.keySet().forEach(tenant -> as(tenant, () -> methods.get(0, () -> "first use")));
            for (String tenant : List.of("x", "y")) {
                runAs(tenant, () -> {
                    onRedis.put(1, "old");
                    assertThat(onRedis.get(1, () -> "miss")).isEqualTo("old");
                    assertThat(methods.get(1, () -> "loaded")).isEqualTo("loaded");
                    methods.evict(1);
                    assertThat(onRedis.get(1, () -> "new")).isEqualTo("new");
                });
            }
            as("x", () -> methods.get(1, () -> "first"));
            assertThat(as("x", () -> methods.get(1, () -> "second"))).isEqualTo("second");
        }
    }

    @Test
    void processesThatHaveEachServedOnlyOneTenantDoNotMixThem() {
        for (String tenant : List.of("x", "y")) {
            Methods methods = stages.start("done", Routing.MANAGERS).getBean(Methods.class);
            assertThat(as(tenant, () -> methods.get(1, () -> "of " + tenant))).isEqualTo("of " + tenant);
        }
    }

    @Test
    void aValueFromBeforeTheSecondManagerIsCreatedReachesNoOtherTenant() {
        for (String tenant : List.of("x", "y")) {
            ApplicationContext started = stages.start("done", context -> {
                context.registerBean(
                        "warmed",
                        String.class,
                        () -> context.getBean(tenant, CacheManager.class)
                                .getCache("a")
                                .get(1, () -> "of " + tenant));
                Routing.MANAGERS.accept(context);
            });
            assertThat(started.getBean("warmed")).isEqualTo("of " + tenant);
        }
    }

    @Test
    void cachesWithSeparateGroupsStayAdopted() {
        stages.set("groupcache.adopt.managers.y.group", "refreshed");
        List<String> observed = stages.compare(Routing.MANAGERS, run -> {
            for (String call : List.of("x1", "y1", "x2", "y2")) {
                run.observe(
                        call,
                        () -> as(
                                call.substring(0, 1),
                                () -> run.bean(Methods.class).get(1, () -> call)));
            }
        });
        assertThat(observed).containsExactly("x1: x1", "y1: y1", "x2: x1", "y2: y1");
        assertThat(warnings.all()).isEmpty();
    }

    @Test
    void cachesWithDifferentNamesStayAdopted() {
        Methods first = stages.start("done", Routing.MANAGERS).getBean(Methods.class);
        Methods second = stages.start("done", Routing.MANAGERS).getBean(Methods.class);
        as("x", () -> first.get(1, () -> "of x"));
        as("y", () -> first.other(1, () -> "of y"));
        assertThat(as("x", () -> second.get(1, () -> "miss"))).isEqualTo("of x");
        assertThat(as("y", () -> second.other(1, () -> "miss"))).isEqualTo("of y");
        assertThat(warnings.all()).isEmpty();
    }

    @Test
    void twoConnectionFactoriesForOneDatabaseShareEntries() {
        Methods methods = stages.start("done", context -> {
                    context.registerBean("x", CacheManager.class, () -> manager(REDIS.connections()));
                    context.registerBean("y", CacheManager.class, () -> manager(REDIS.newConnections(0)));
                    resolveBy(context, Tenants.CURRENT::get);
                })
                .getBean(Methods.class);
        as("x", () -> methods.get(1, () -> "shared"));
        assertThat(as("y", () -> methods.get(1, () -> "miss"))).isEqualTo("shared");
    }

    @Test
    void settingsForAnUnknownManagerFailTheStart() {
        stages.set("groupcache.adopt.managers.misspelled.group", "refreshed");
        assertThatThrownBy(() -> stages.start("done", Routing.MANAGERS)).hasMessageContaining("'misspelled'");
    }

    private static RedisConnectionFactory database() {
        return DATABASES.get(Objects.requireNonNullElse(Tenants.CURRENT.get(), "x"));
    }

    private static CacheManager manager(RedisConnectionFactory database) {
        return RedisCacheManager.builder(RedisServer.immediateWriter(database)).build();
    }

    private static void resolveBy(AnnotationConfigApplicationContext context, Supplier<String> bean) {
        context.register(Application.class);
        context.registerBean(CachingConfigurer.class, () -> new CachingConfigurer() {
            @Override
            public CacheResolver cacheResolver() {
                return call -> call.getOperation().getCacheNames().stream()
                        .map(context.getBean(bean.get(), CacheManager.class)::getCache)
                        .toList();
            }
        });
    }
}
