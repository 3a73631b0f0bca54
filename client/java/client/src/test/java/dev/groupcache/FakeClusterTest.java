// The contract with the fake, and what only the fake can do.
package dev.groupcache;

import static dev.groupcache.Calls.attemptOf;
import static dev.groupcache.Calls.eventually;
import static dev.groupcache.Calls.failsWith;
import static dev.groupcache.Calls.resultOf;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.GroupcacheException.Kind;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

class FakeClusterTest extends Contract {
    private FakeCluster fake = new FakeCluster();

    @Override
    GroupcacheClient newClient() {
        return fake.newClient(Calls.patient("127.0.0.1"));
    }

    @AfterEach
    void reset() {
        fake = new FakeCluster();
    }

    @Test
    void aResultFromARecentViewIsCached() {
        checkThatARecentViewIsCached();
    }

    @Test
    void aWaiterEndsWithItsTimeoutOrAnInterrupt() {
        try (LoadAttempt<String> running = attemptOf(rows.lookup("hung"))) {
            failsWith(
                    Kind.TIMEOUT,
                    () -> otherRows.withTimeout(Duration.ofMillis(50)).get("hung"));
            Thread.currentThread().interrupt();
            failsWith(Kind.INTERRUPTED, () -> otherRows.lookup("hung"));
            assertThat(Thread.interrupted()).isTrue();
            running.decline();
        }
        assertThat(otherRows.getOrLoad("hung", Loaded::of)).hasValue("hung");
    }

    @Test
    void valuesExpireOnTheFakesClock() {
        try (GroupcacheClient plain = fake.newClient()) {
            plain.group("rows", Codec.string())
                    .getOrLoad("key", key -> Loaded.of(key).withTtl(Duration.ofMinutes(1)));
        }
        fake.advance(Duration.ofSeconds(59));
        assertThat(fake.keys("rows")).containsExactly("key");
        fake.advance(Duration.ofSeconds(1));
        assertThat(rows.get("key")).isEmpty();
    }

    @Test
    void anOutageFailsCallsUnlessTheyFallBack() {
        fake.setAvailable(false);
        failsWith(Kind.UNAVAILABLE, () -> rows.getOrLoad("key", Loaded::of));
        assertThat(failsWith(Kind.UNAVAILABLE, () -> rows.remove("key")).mayHaveApplied())
                .isFalse();
        assertThat(rows.withFallback().getOrLoad("key", Loaded::of)).hasValue("key");
        assertThat(rows.withFallback().getIfCached("key")).isEmpty();
        fake.setAvailable(true);
        assertThat(rows.get("key")).isEmpty();
    }

    @Test
    void aSetThatFailsInAnOutageRemovesTheOldValueAfterIt() {
        rows.set("key", "old");
        fake.setAvailable(false);
        failsWith(Kind.UNAVAILABLE, () -> rows.set("key", "new"));
        fake.setAvailable(true);
        eventually().until(() -> fake.keys("rows").isEmpty());
    }

    @Test
    void aDirectLoadIsNotSharedWithLaterCallers() {
        fake.setAvailable(false);
        Group<String> group = rows.withFallback();
        LoadAttempt<String> first = attemptOf(group.lookup("key"));
        long retries = client.stats().retries();
        CompletableFuture<Optional<String>> later =
                group.getOrLoadAsync("key", key -> CompletableFuture.completedFuture(Loaded.of("new")));
        eventually().until(() -> client.stats().retries() > retries);
        // Its failures are handled after those of the later call, which now waits.
        group.getOrLoad("other", Loaded::of);
        assertThat(later).isNotDone();
        assertThat(first.complete(Loaded.of("old"))).isEqualTo(LoadOutcome.DIRECT);
        assertThat(resultOf(later)).hasValue("new");
    }

    @Test
    void anOldValueThatCannotBeDecodedIsRemoved() {
        Group<byte[]> blobs = client.group("rows", Codec.bytes());
        for (String key : new String[] {"young", "loaded", "offered"}) {
            blobs.set(key, new byte[] {(byte) 0xFF});
        }
        rows.getOrLoad("young", Loaded::of);
        fake.advance(Duration.ofSeconds(10));
        assertThat(attemptOf(rows.lookup("loaded")).complete(Loaded.of("value")))
                .isEqualTo(LoadOutcome.DIRECT);
        assertThat(resultOf(rows.offer("offered", Loaded.of("value"), SourceView.begin())))
                .isEqualTo(LoadOutcome.DIRECT);
        eventually().untilAsserted(() -> assertThat(fake.keys("rows")).containsExactly("young"));
    }

    @Test
    void gettersAndContinuationsMayMakeBlockingCalls() {
        assertThat(rows.getOrLoad(
                        "outer",
                        key -> Loaded.of(rows.getOrLoad("inner", Loaded::of).orElseThrow())))
                .hasValue("inner");
        assertThat(resultOf(nest(20))).hasValue("inner");
    }

    /** Each level blocks one of the client's threads. */
    private CompletableFuture<Optional<String>> nest(int levels) {
        return rows.getOrLoadAsync("level-" + levels, key -> {
            Optional<String> value =
                    levels == 0 ? rows.get("inner") : nest(levels - 1).join();
            return CompletableFuture.completedFuture(Loaded.of(value.orElseThrow()));
        });
    }
}
