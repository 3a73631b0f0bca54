// Callers of two applications share one load, and never wait for what cannot come.
package dev.groupcache.spring;

import static dev.groupcache.spring.Deployment.newKey;
import static dev.groupcache.spring.Waiting.eventually;
import static dev.groupcache.spring.Waiting.result;
import static dev.groupcache.spring.Waiting.spawn;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.spring.Waiting.Gate;
import dev.groupcache.spring.shop.Shop;
import dev.groupcache.spring.shop.Values;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import reactor.core.Disposable;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

@ExtendWith(Deployment.Shared.class)
class LoadsIT {
    private final Shop first;
    private final Shop second;
    private final String key = newKey();

    LoadsIT(Deployment deployment) {
        first = deployment.first();
        second = deployment.second();
    }

    enum Style {
        PLAIN,
        SYNC,
        FUTURE,
        MONO,
        BY_HAND,
        BY_HAND_FUTURE,
        OPEN_IN_VIEW;

        Object call(Shop shop, String key, Supplier<Object> body) {
            return switch (this) {
                case PLAIN -> shop.methods().get(key, body);
                case SYNC -> shop.methods().sync(key, body);
                case FUTURE -> result(shop.methods().future(key, () -> spawn(body)));
                case MONO ->
                    shop.methods().mono(key, Mono.fromFuture(() -> spawn(body))).block();
                case BY_HAND -> shop.cache("a").get(key, body::get);
                case BY_HAND_FUTURE -> result(shop.cache("a").retrieve(key, () -> spawn(body)));
                case OPEN_IN_VIEW -> shop.inRequest(() -> shop.methods().get(key, body));
            };
        }
    }

    @ParameterizedTest
    @EnumSource(mode = EnumSource.Mode.EXCLUDE, names = "OPEN_IN_VIEW")
    void aHundredCallersCauseOneLoad(Style style) {
        assertThat(resultsOfAHundredCallers(style, key)).containsOnly("load 1");
    }

    /** A request that begins within a round trip of an eviction, such as the previous test's, loads for itself. */
    @Test
    void aHundredRequestsCauseOneLoad() {
        eventually()
                .untilAsserted(() -> assertThat(resultsOfAHundredCallers(Style.OPEN_IN_VIEW, newKey()))
                        .containsOnly("load 1"));
    }

    private List<Object> resultsOfAHundredCallers(Style style, String missing) {
        AtomicInteger callers = new AtomicInteger();
        AtomicInteger loads = new AtomicInteger();
        Gate gate = new Gate();
        List<CompletableFuture<Object>> calls = new ArrayList<>();
        for (int i = 0; i < 100; i++) {
            Shop shop = i % 2 == 0 ? first : second;
            calls.add(spawn(() -> {
                callers.incrementAndGet();
                return style.call(shop, missing, () -> gate.pass("load " + loads.incrementAndGet()));
            }));
        }
        gate.awaitArrival();
        eventually().until(() -> callers.get() == 100);
        gate.open();
        return calls.stream().map(Waiting::result).toList();
    }

    @ParameterizedTest
    @EnumSource
    void aSlowLoadDoesNotUndoAnEviction(Style style) {
        List<Runnable> evictions = List.of(
                () -> second.methods().evict(key),
                () -> second.methods().evictAll(),
                () -> second.methods().put(key, "new"));
        for (Runnable eviction : evictions) {
            first.methods().evict(key);
            Gate gate = new Gate();
            CompletableFuture<Object> slow = spawn(() -> style.call(first, key, () -> gate.pass("old")));
            gate.awaitArrival();
            eviction.run();
            gate.open();
            assertThat(result(slow)).isEqualTo("old");
            assertThat(style.call(first, key, () -> "new")).isEqualTo("new");
            assertThat(style.call(second, key, () -> "new")).isEqualTo("new");
        }
    }

    enum NoResult {
        EXCEPTION,
        UNLESS,
        UNCACHEABLE;

        Object produce() {
            return switch (this) {
                case EXCEPTION -> throw new IllegalStateException();
                case UNLESS -> "unwanted";
                case UNCACHEABLE -> new Values.Plain("not serializable");
            };
        }
    }

    /** Nothing shows that a caller has begun to wait, so this repeats until two were released together. */
    @ParameterizedTest
    @EnumSource
    void withoutAResultTheWaitersRunTheirMethodsAtOnce(NoResult outcome) {
        AtomicBoolean overlapped = new AtomicBoolean();
        AtomicInteger running = new AtomicInteger();
        eventually().until(() -> {
            String fresh = newKey();
            CountDownLatch started = new CountDownLatch(3);
            Supplier<Object> body = () -> {
                if (running.incrementAndGet() > 1) {
                    overlapped.set(true);
                }
                started.countDown();
                giveOthersTime(started);
                running.decrementAndGet();
                return outcome.produce();
            };
            List<CompletableFuture<Object>> calls = new ArrayList<>();
            for (Shop shop : List.of(first, second, second)) {
                calls.add(spawn(() -> shop.methods().conditional(fresh, body)).exceptionally(error -> null));
            }
            calls.forEach(Waiting::result);
            assertThat(started.getCount()).isZero();
            assertThat(second.cache("a").get(fresh)).isNull();
            return overlapped.get();
        });
    }

    private static void giveOthersTime(CountDownLatch started) {
        try {
            started.await(200, TimeUnit.MILLISECONDS);
        } catch (InterruptedException e) {
            throw new AssertionError(e);
        }
    }

    @Test
    void recursionOnOneKeyRunsDirectly() {
        Supplier<Object> inner = () -> first.methods().get(key, () -> "inner");
        assertThat(result(spawn(() -> first.methods().get(key, () -> "outer " + inner.get()))))
                .isEqualTo("outer inner");
        assertThat(second.methods().get(key, () -> "again")).isEqualTo("outer inner");
    }

    @Test
    void reactiveRecursionRunsDirectlyOnAnyThread() {
        Mono<Object> inner = first.methods().mono(key, Mono.just("inner")).subscribeOn(Schedulers.parallel());
        assertThat(result(first.methods().mono(key, inner).toFuture())).isEqualTo("inner");
    }

    @Test
    void nestedCallsAreCachedToo() {
        first.methods().get(key, () -> first.methods().other(key, () -> "nested"));
        assertThat(second.methods().other(key, () -> "again")).isEqualTo("nested");
    }

    @Test
    void aCallWithAnAttemptDoesNotWaitInItsSecondCache() {
        Gate gate = new Gate();
        CompletableFuture<Object> slow = spawn(() -> second.methods().other(key, () -> gate.pass("slow")));
        gate.awaitArrival();
        assertThat(result(spawn(() -> first.methods().both(key, () -> "own")))).isEqualTo("own");
        gate.open();
        result(slow);
    }

    @Test
    void aGetByHandStartsNoLoad() {
        assertThat(first.cache("a").get(key)).isNull();
        assertThat(result(first.cache("a").retrieve(key))).isNull();
        assertThat(result(spawn(() -> second.methods().get(key, () -> "own")))).isEqualTo("own");
    }

    @Test
    void aCanceledSubscriberPassesItsTurnOn() {
        CompletableFuture<Void> loading = new CompletableFuture<>();
        Mono<Object> endless = Mono.never().doOnSubscribe(subscription -> loading.complete(null));
        Disposable subscriber = first.methods().mono(key, endless).subscribe();
        result(loading);
        CompletableFuture<Object> next =
                second.methods().mono(key, Mono.just("next")).toFuture();
        subscriber.dispose();
        assertThat(result(next)).isEqualTo("next");
    }

    @Test
    void aWaitingFutureDoesNotBlockItsCaller() {
        Gate gate = new Gate();
        spawn(() -> first.methods().get(key, () -> gate.pass("shared")));
        gate.awaitArrival();
        CompletableFuture<Object> waiting =
                result(spawn(() -> second.methods().future(key, () -> CompletableFuture.completedFuture("own"))));
        gate.open();
        assertThat(result(waiting)).isEqualTo("shared");
    }
}
