// An application starts and serves reads while its cache is down.
package dev.groupcache.spring;

import static dev.groupcache.spring.Waiting.eventually;
import static dev.groupcache.spring.Waiting.result;
import static dev.groupcache.spring.Waiting.spawn;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.groupcache.GroupcacheClient;
import dev.groupcache.GroupcacheException;
import dev.groupcache.nodes.TestCluster;
import dev.groupcache.spring.shop.Shop;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import reactor.core.publisher.Mono;

class OutageIT {
    /** A new node caches nothing for one staleness bound. This one only has to cache at some point. */
    private static final String SHORT_LEASE = """
            - {name: spring, loader: Caller, nearCache: Leased, loadTimeoutMilliseconds: 60000}
            invalidation: {stalenessBoundSeconds: 2}
            """;

    @Test
    void readsWorkEvictionsFailAndCachingResumes() {
        try (TestCluster cluster = TestCluster.start(1, SHORT_LEASE)) {
            cluster.kill(0);
            try (Shop shop = new Shop(
                    cluster.addresses(), "groupcache.write-timeout=200ms", "groupcache.repeat-failed-removals=false")) {
                assertReadsRunUncached(shop);
                assertRequestsDoNotQueue(shop);
                assertEvictionsFail(shop);
                assertThat(shop.bean(GroupcacheClient.class).stats().pendingRemovals())
                        .isZero();
                assertThat(shop.fetch("/actuator/health")).contains("DEGRADED");
                cluster.restart(0);
                Deployment.awaitCaching(shop);
                eventually()
                        .until(() -> shop.fetch("/actuator/health/groupcache").contains("\"UP\""));
                cluster.kill(0);
                assertReadsRunUncached(shop);
            }
        }
    }

    private static void assertReadsRunUncached(Shop shop) {
        String key = Deployment.newKey();
        assertThat(shop.methods().get(key, () -> 1)).isEqualTo(1);
        assertThat(shop.inTransaction(() -> shop.methods().get(key, () -> 2))).isEqualTo(2);
        assertThat(shop.inRequest(() -> shop.methods().get(key, () -> 3))).isEqualTo(3);
        assertThat(result(shop.methods().future(key, () -> CompletableFuture.completedFuture(4))))
                .isEqualTo(4);
        assertThat(shop.methods().mono(key, Mono.just(5)).block()).isEqualTo(5);
        assertThat(shop.count("cache.errors", "a")).isPositive();
    }

    private static void assertRequestsDoNotQueue(Shop shop) {
        Waiting.Gate gate = new Waiting.Gate();
        CompletableFuture<Object> slow =
                spawn(() -> shop.inRequest(() -> shop.methods().get(1, () -> gate.pass("slow"))));
        gate.awaitArrival();
        assertThat(result(spawn(() -> shop.inRequest(() -> shop.methods().get(1, () -> "own")))))
                .isEqualTo("own");
        gate.open();
        result(slow);
    }

    private static void assertEvictionsFail(Shop shop) {
        assertThatThrownBy(() -> shop.methods().evict(1)).isInstanceOf(GroupcacheException.class);
        assertThat(shop.methods().evictFuture(1, CompletableFuture.completedFuture(null)))
                .failsWithin(Waiting.PATIENCE)
                .withThrowableThat()
                .withCauseInstanceOf(GroupcacheException.class);
        AtomicBoolean notified = new AtomicBoolean();
        assertThatThrownBy(() -> shop.transactions().executeWithoutResult(status -> {
                    shop.methods().evictAll();
                    TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                        @Override
                        public void afterCommit() {
                            notified.set(true);
                        }
                    });
                }))
                .isInstanceOf(GroupcacheException.class);
        assertThat(notified).as("the application's own callback ran").isTrue();
    }
}
