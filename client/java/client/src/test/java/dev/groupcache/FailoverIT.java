// Calls while nodes are down, hang and come back.
package dev.groupcache;

import static dev.groupcache.Calls.awaitCaching;
import static dev.groupcache.Calls.eventually;
import static dev.groupcache.Calls.failsWith;
import static dev.groupcache.Calls.numbered;
import static dev.groupcache.Calls.patient;
import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.GroupcacheException.Kind;
import dev.groupcache.nodes.TestCluster;
import java.time.Duration;
import org.junit.jupiter.api.Test;

class FailoverIT {
    private static final String GROUPS = "- {name: rows, loader: Caller, loadTimeoutMilliseconds: 60000}\n";

    @Test
    void theReadsOfAHungNodeGoToAnother() {
        try (TestCluster cluster = TestCluster.start(3, GROUPS);
                GroupcacheClient client = patient(cluster.addresses()).build()) {
            awaitCaching(client, 3, "rows");
            Group<String> rows = client.group("rows", Codec.string());
            cluster.freeze(0);
            numbered("key", 30).stream()
                    .map(key -> rows.getOrLoadAsync(key, unused -> completedFuture(Loaded.of("value"))))
                    .toList()
                    .forEach(call -> assertThat(Calls.resultOf(call)).hasValue("value"));
            cluster.thaw(0);
            eventually().until(() -> client.stats().connections() == 3);
        }
    }

    @Test
    void aClientStartsAndFallsBackWhileTheCacheIsDownOrHangs() {
        try (TestCluster cluster = TestCluster.start(1, GROUPS)) {
            cluster.kill(0);
            try (GroupcacheClient client = patient(cluster.addresses()).build()) {
                Group<String> rows = client.group("rows", Codec.string()).withFallback();
                assertThat(rows.getOrLoad("key", key -> Loaded.of("direct"))).hasValue("direct");
                assertThat(rows.stats().fallbacks()).isEqualTo(1);
                try (LoadAttempt<String> direct = Calls.attemptOf(rows.lookup("explained"))) {
                    assertThat(direct.outage().orElseThrow()).contains(cluster.address(0));
                }
                GroupcacheException failure = failsWith(
                        Kind.UNAVAILABLE,
                        () -> rows.withTimeout(Duration.ofMillis(100)).remove("key"));
                assertThat(failure).hasMessageContaining(cluster.address(0));
                assertThat(failure.mayHaveApplied()).isFalse();

                cluster.restartStopped();
                awaitCaching(client, 1, "rows");
                assertThat(rows.getIfCached("key")).isEmpty();

                cluster.freeze(0);
                assertThat(rows.getOrLoad("warm0", key -> Loaded.of("direct"))).hasValue("direct");
                cluster.thaw(0);
                awaitCaching(client, 1, "rows");
            }
        }
    }
}
