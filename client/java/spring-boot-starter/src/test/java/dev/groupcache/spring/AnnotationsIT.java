// The annotations mean what they mean with any other cache.
package dev.groupcache.spring;

import static dev.groupcache.spring.Deployment.newKey;
import static dev.groupcache.spring.Waiting.eventually;
import static dev.groupcache.spring.Waiting.result;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.groupcache.spring.shop.Methods;
import dev.groupcache.spring.shop.Shop;
import java.io.IOException;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.function.Function;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

@ExtendWith(Deployment.Shared.class)
class AnnotationsIT {
    private final Shop shop;
    private final Methods first;
    private final Methods second;
    private final String key = newKey();

    AnnotationsIT(Deployment deployment) {
        shop = deployment.first();
        first = shop.methods();
        second = deployment.second().methods();
    }

    @Test
    void nullAndOptionalAreValues() {
        assertThat(first.get(key, () -> null)).isNull();
        assertThat(second.get(key, () -> "again")).isNull();
        assertThat(second.optional(key, "again")).isEmpty();
        first.evict(key);
        assertThat(first.optional(key, "tea")).contains("tea");
        assertThat(second.optional(key, "again")).contains("tea");
        assertThat(second.get(key, () -> "again")).isEqualTo("tea");
    }

    @Test
    void anExceptionReachesItsCallerUnchangedAndIsNotCached() {
        IOException error = new IOException();
        assertThatThrownBy(() -> first.checked(key, () -> {
                    throw error;
                }))
                .isSameAs(error);
        assertThat(first.future(key, () -> CompletableFuture.failedFuture(error)))
                .failsWithin(Waiting.PATIENCE)
                .withThrowableThat()
                .withCause(error);
        assertThat(first.mono(key, Mono.error(error)).onErrorResume(Mono::just).block())
                .isSameAs(error);
        assertThat(result(Waiting.spawn(() -> second.get(key, () -> "tea")))).isEqualTo("tea");
    }

    @Test
    void aFailedConditionSkipsTheCache() {
        first.put("skipped", "cached");
        assertThat(first.conditional("skipped", () -> "own")).isEqualTo("own");
    }

    @Test
    void anInterruptEndsNeitherAPutNorAnEviction() {
        Thread.currentThread().interrupt();
        first.put(key, "put");
        assertThat(Thread.interrupted()).isTrue();
        assertThat(second.get(key, () -> "loaded")).isEqualTo("put");
        Thread.currentThread().interrupt();
        first.evict(key);
        assertThat(Thread.interrupted()).isTrue();
        assertThat(second.get(key, () -> "loaded")).isEqualTo("loaded");
    }

    @Test
    void aPutReplacesTheValueEverywhere() {
        first.get(key, () -> "old");
        assertThat(first.refreshable(key, false, "ignored")).isEqualTo("old");
        assertThat(second.refreshable(key, true, "new")).isEqualTo("new");
        assertThat(first.get(key, () -> "again")).isEqualTo("new");
    }

    @Test
    void allEntriesSparesACacheWhoseNameStartsAlike() {
        first.get(key, () -> "old");
        first.other(key, () -> "old");
        second.evictAll();
        assertThat(shop.cached("a", key)).isNull();
        assertThat(first.both(key, () -> "again")).isEqualTo("old");
    }

    @Test
    void aMissFillsEachOfItsCaches() {
        eventually().until(() -> {
            String missing = newKey();
            first.both(missing, () -> "tea");
            assertThat(second.get(missing, () -> "again")).isEqualTo("tea");
            return second.other(missing, () -> "again").equals("tea");
        });
    }

    @Test
    void aCacheHasItsOwnTtl() {
        first.get(key, () -> "lasting");
        first.brief(key, "old");
        eventually().until(() -> first.brief(key, "new").equals("new"));
        assertThat(first.get(key, () -> "again")).isEqualTo("lasting");
    }

    @Test
    void publishersAreCached() {
        assertThat(first.flux(key, Flux.just("a", "b")).blockFirst()).isEqualTo("a");
        assertThat(second.flux(key, Flux.just("again")).collectList().block()).containsExactly("a", "b");
        first.evict(key);
        assertThat(first.mono(key, Mono.empty()).block()).isNull();
        assertThat(second.mono(key, Mono.just("again")).block()).isNull();
        first.put(key, "one");
        assertThat(second.flux(key, Flux.just("again")).collectList().block()).containsExactly("one");
    }

    @Test
    void eachSubscriptionReadsTheCacheAgain() {
        Mono<Object> mono = first.mono(key, Mono.fromSupplier(Deployment::newKey));
        Object value = mono.block();
        assertThat(mono.block()).isEqualTo(value);
        second.evict(key);
        assertThat(mono.block()).isNotEqualTo(value);
    }

    @Test
    void anOptionalInAFutureStaysOne() {
        result(first.future(key, () -> CompletableFuture.completedFuture(Optional.of("tea"))));
        assertThat(result(second.future(key, CompletableFuture::new))).isEqualTo(Optional.of("tea"));
    }

    @Test
    void aFutureEvictsAfterItsWriteAndCompletesAfterItsEviction() {
        List<Function<CompletableFuture<Object>, Future<Object>>> evictions = List.of(
                write -> second.evictFuture(key, write),
                write -> second.evictPlainFuture(key, write),
                write -> second.evictMono(key, Mono.fromFuture(write)).toFuture());
        for (Function<CompletableFuture<Object>, Future<Object>> eviction : evictions) {
            CompletableFuture<Object> write = new CompletableFuture<>();
            Future<Object> evicted = eviction.apply(write);
            first.put(key, "old");
            assertThat(shop.cached("a", key)).isEqualTo("old");
            write.complete("written");
            assertThat(result(evicted)).isEqualTo("written");
            assertThat(shop.cached("a", key)).isNull();
        }
    }

    @Test
    void aCacheThatAppearsAtRunTimeHasMeters() {
        shop.cache(key).get(1, () -> "tea");
        shop.cache(key).get(1, () -> "again");
        shop.cache(key).evict(1);
        assertThat(shop.count("cache.gets", key, "result", "miss")).isOne();
        assertThat(shop.count("cache.gets", key, "result", "hit")).isOne();
        assertThat(shop.count("cache.puts", key)).isOne();
        assertThat(shop.count("cache.removals", key)).isOne();
    }
}
