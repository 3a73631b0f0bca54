// Each public method of a manager and its caches, and each annotation, behaves in each stage as on plain Redis.
package dev.groupcache.spring;

import static dev.groupcache.spring.Tenants.runAs;
import static dev.groupcache.spring.Waiting.PATIENCE;
import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.spring.shop.Methods;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.reactivestreams.Publisher;
import org.springframework.cache.Cache;
import org.springframework.cache.transaction.TransactionAwareCacheDecorator;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.data.redis.cache.RedisCache;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.cache.RedisCacheWriter;
import org.springframework.util.ReflectionUtils;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** It finds the methods by reflection, so that those of a new Spring version are compared too. */
@ExtendWith(Deployment.Shared.class)
class PublicMethodsIT {
    @AutoClose
    private static final RedisServer REDIS = new RedisServer();

    @AutoClose
    private final Stages stages;

    enum Manager implements Consumer<AnnotationConfigApplicationContext> {
        PLAIN,
        TRANSACTION_AWARE,
        SUBCLASS;

        @Override
        public void accept(AnnotationConfigApplicationContext context) {
            RedisCacheWriter writer = RedisServer.immediateWriter(REDIS.connections());
            RedisCacheManager manager = this == SUBCLASS
                    ? new SameAsRedisIT.TenantManager(writer)
                    : RedisCacheManager.builder(writer)
                            .withCacheConfiguration(
                                    "no-nulls",
                                    RedisCacheConfiguration.defaultCacheConfig().disableCachingNullValues())
                            .build();
            manager.setTransactionAware(this == TRANSACTION_AWARE);
            context.register(SameAsRedisIT.Application.class);
            context.registerBean(RedisCacheManager.class, () -> manager);
        }
    }

    PublicMethodsIT(Deployment deployment) {
        stages = new Stages(deployment, REDIS);
    }

    @ParameterizedTest
    @EnumSource
    void theMethodsOfAManager(Manager kind) {
        List<String> observed = stages.compare(
                kind,
                run -> runAs("x", () -> {
                    RedisCacheManager manager = run.bean(RedisCacheManager.class);
                    Methods methods = run.bean(Methods.class);
                    for (Method method : publicMethods(RedisCacheManager.class)) {
                        methods.put(1, "old");
                        run.observe(signature(method), () -> call(manager, method, "a", 1, "unused"));
                        run.observe("then", () -> methods.get(1, () -> "loaded"));
                    }
                }));
        assertThat(observed).contains("then: old").anyMatch(step -> step.startsWith("getCache[String]: a"));
    }

    @ParameterizedTest
    @EnumSource
    void theMethodsOfACache(Manager kind) {
        Class<?> type = kind == Manager.TRANSACTION_AWARE ? TransactionAwareCacheDecorator.class : RedisCache.class;
        List<String> observed = stages.compare(
                kind,
                run -> runAs("x", () -> {
                    Cache cache = run.bean(RedisCacheManager.class).getCache("a");
                    List<Runnable> states = List.of(
                            () -> cache.evict(1),
                            () -> cache.put(1, "old"),
                            () -> cache.put(1, null),
                            () -> cache.put(1, 7));
                    for (Method method : publicMethods(type)) {
                        for (Runnable state : states) {
                            state.run();
                            run.observe(signature(method), () -> call(cache, method, "*", 1, "new"));
                            run.observe("then", () -> describe(cache.get(1)));
                        }
                    }
                }),
                step -> step.replaceFirst("^((evictIfPresent|invalidate).*): true", "$1: false"));
        assertThat(observed)
                .contains("get[Object]: cached old", "get[Object]: cached null", "retrieve[Object, Supplier]: new");
    }

    @ParameterizedTest
    @EnumSource
    void theAnnotations(Manager kind) {
        List<String> observed = stages.compare(
                kind,
                run -> runAs("x", () -> {
                    Methods methods = run.bean(Methods.class);
                    annotatedCalls(methods).forEach((name, call) -> {
                        methods.evictAll();
                        for (String value : Arrays.asList("unwanted", null, "first", "second")) {
                            run.observe(name, () -> describe(call.apply(value)));
                            if (value == null || value.equals("unwanted")) {
                                run.observe("then", () -> methods.get(1, () -> "loaded"));
                                methods.evict(1);
                            }
                        }
                    });
                }));
        assertThat(observed).contains("get: first", "put: second").doesNotContain("get: second");
    }

    @Test
    void whatRedisRefusesThrowsInPrepareAndIsNotCachedLater() {
        List<String> observed = stages.compare(
                Manager.PLAIN,
                run -> {
                    Cache cache = run.bean(RedisCacheManager.class).getCache("no-nulls");
                    Object opaque = new Object();
                    Map<String, Runnable> refused = new TreeMap<>(Map.of(
                            "refused null", () -> cache.put(1, null),
                            "refused value", () -> cache.put(1, opaque),
                            "refused loaded value", () -> cache.get(1, () -> opaque),
                            "refused key", () -> cache.get(opaque, () -> "value")));
                    refused.forEach((name, call) -> run.observe(name, Executors.callable(call, "returned")));
                    run.observe("then", () -> cache.get(1));
                    run.observe("failed loader", () -> cache.get(1, () -> Integer.parseInt("no number")));
                },
                step -> step.replaceFirst("^(refused.*) threw.*", "$1: returned"));
        assertThat(observed).filteredOn(step -> step.contains("threw")).hasSize(5);
    }

    /** Each is called with the value that its method returns. */
    private static Map<String, Function<String, Object>> annotatedCalls(Methods methods) {
        Map<String, Function<String, Object>> calls = new LinkedHashMap<>();
        calls.put("get", value -> methods.get(1, () -> value));
        calls.put("sync", value -> methods.sync(1, () -> value));
        calls.put("throwing", value -> methods.get(1, () -> value.length()));
        calls.put("throwing sync", value -> methods.sync(1, () -> value.length()));
        calls.put("unless", value -> methods.conditional(1, () -> value));
        calls.put("condition", value -> methods.conditional("skipped", () -> value));
        calls.put("optional", value -> methods.optional(1, value));
        calls.put("two caches", value -> methods.both(1, () -> value));
        calls.put("refresh", value -> methods.refreshable(1, !"second".equals(value), value));
        calls.put("put", value -> methods.put(1, value));
        calls.put("put and evict", value -> methods.putAndEvict(1, value));
        calls.put("future", value -> methods.future(1, () -> completedFuture(value)));
        calls.put("mono", value -> methods.mono(1, Mono.justOrEmpty(value)));
        calls.put("flux", value -> methods.flux(1, Mono.justOrEmpty(value).flux()));
        calls.put("evicting future", value -> methods.evictFuture(1, completedFuture(value)));
        return calls;
    }

    private static List<Method> publicMethods(Class<?> type) {
        return Arrays.stream(type.getMethods())
                .filter(method ->
                        method.getDeclaringClass() != Object.class && !Modifier.isStatic(method.getModifiers()))
                .sorted(Comparator.comparing(PublicMethodsIT::signature))
                .toList();
    }

    private static String signature(Method method) {
        return method.getName()
                + Arrays.stream(method.getParameterTypes())
                        .map(Class::getSimpleName)
                        .toList();
    }

    private static Object call(Object target, Method method, String text, Object key, Object value) {
        Map<Class<?>, Object> byType = Map.of(
                String.class,
                text,
                Object.class,
                value,
                boolean.class,
                false,
                Class.class,
                String.class,
                Callable.class,
                (Callable<?>) () -> value,
                Supplier.class,
                (Supplier<?>) () -> completedFuture(value));
        Object[] arguments =
                Arrays.stream(method.getParameterTypes()).map(byType::get).toArray();
        if (arguments.length > 0 && arguments[0] == value) {
            arguments[0] = key;
        }
        return describe(ReflectionUtils.invokeMethod(method, target, arguments));
    }

    /** Leaves out what differs between two runs on Redis, such as identities. */
    private static Object describe(Object result) {
        if (result instanceof Future<?> future) {
            return describe(Waiting.result(future));
        }
        if (result instanceof Publisher<?> publisher) {
            return Flux.from(publisher).collectList().block(PATIENCE);
        }
        if (result instanceof Cache.ValueWrapper hit) {
            return "cached " + hit.get();
        }
        if (result instanceof Cache cache) {
            return cache.getName() + (cache instanceof RedisCache ? " in Redis" : " with a decorator");
        }
        if (result instanceof Map<?, ?> configurations) {
            return new TreeSet<>(configurations.keySet());
        }
        return result != null && result.getClass().getName().startsWith("org.springframework.")
                ? result.getClass()
                : result;
    }
}
