// The contract with real nodes, including near caches and the errors that only they report.
package dev.groupcache;

import static dev.groupcache.Calls.eventually;
import static dev.groupcache.Calls.failsWith;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.GroupcacheException.Kind;
import dev.groupcache.nodes.Relay;
import dev.groupcache.nodes.TestCluster;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

abstract class NodeContract extends Contract {
    static final int NODES = 3;

    private static final Duration BRIEF = Duration.ofMillis(100);

    TestCluster cluster;

    abstract TestCluster startCluster();

    @BeforeAll
    void start() {
        cluster = startCluster();
        try (GroupcacheClient first = newClient()) {
            Calls.awaitCaching(first, NODES, "rows");
            // The first write may wait for the leases of earlier processes.
            eventually()
                    .ignoreException(GroupcacheException.class)
                    .untilAsserted(() -> first.group("rows", Codec.string()).flush());
        }
    }

    @AfterAll
    void stop() {
        cluster.close();
    }

    @Override
    GroupcacheClient newClient() {
        GroupcacheClient connected = Calls.patient(cluster.addresses()).build();
        eventually().until(() -> connected.stats().connections() == NODES);
        return connected;
    }

    @Test
    void everyKindOfWriteReachesTheNearCache() {
        Group<String> near = rows.withNearCache(1 << 20);
        List<Consumer<String>> writes = List.of(
                otherRows::remove,
                rows::remove,
                key -> otherRows.set(key, "set"),
                key -> otherRows.removeMany(List.of("unrelated", key)),
                key -> otherRows.removeTags(List.of("tag")),
                key -> otherRows.removePrefixes(List.of("near-ü")),
                key -> otherRows.flush());
        for (int i = 0; i < writes.size(); i++) {
            String key = "near-ü" + i;
            eventually().until(() -> {
                long before = near.stats().nearHits();
                near.getOrLoad(key, unused -> Loaded.of("old").withTags("tag"));
                return near.stats().nearHits() > before;
            });
            writes.get(i).accept(key);
            assertThat(near.get(key).orElse("removed")).as("after write %d", i).isNotEqualTo("old");
        }
    }

    @Test
    void writesThatFailOnAClosedLinkInvalidateTheirKeysAfterIt() {
        Group<String> near = rows.withNearCache(1 << 20);
        List<String> keys = Calls.numbered("cut-", 5);
        for (String key : keys) {
            eventually().until(() -> {
                long before = near.stats().nearHits();
                near.getOrLoad(key, unused -> Loaded.of("old").withTags("tag-" + key));
                return near.stats().nearHits() > before;
            });
        }
        rows.set("beside-the-cut", "kept");
        duringCut(cutOff -> {
            Group<String> writer = cutOff.group("rows", Codec.string()).withTimeout(BRIEF);
            awaitFailures(
                    writer.removeAsync("cut-0"),
                    writer.removeManyAsync(List.of("cut-1")),
                    writer.setAsync("cut-2", "new"),
                    writer.removeTagsAsync(List.of("tag-cut-3")),
                    writer.removePrefixesAsync(List.of("cut-4")));
            assertThat(otherRows.getMany(keys).values()).hasSameSizeAs(keys);
        });
        assertThat(near.getMany(keys).values()).isEmpty();
        assertThat(near.get("beside-the-cut")).hasValue("kept");
    }

    @Test
    void aRepeatedFlushEmptiesAReadThroughGroupButNoRepeatChangesAKeyValueGroup() {
        Group<String> locks = otherClient.group("notes", Codec.string());
        rows.set("flushed", "old");
        duringCut(cutOff -> {
            Group<String> writer = cutOff.group("notes", Codec.string()).withTimeout(BRIEF);
            awaitFailures(
                    cutOff.group("rows", Codec.string()).withTimeout(BRIEF).flushAsync(),
                    writer.removeAsync("cut-lock"),
                    writer.setAsync("cut-lock", "first"),
                    writer.removePrefixesAsync(List.of("cut")),
                    writer.flushAsync());
            assertThat(locks.setIfMissing("cut-lock", "second", WriteOptions.DEFAULT))
                    .isTrue();
        });
        assertThat(locks.get("cut-lock")).hasValue("second");
        assertThat(rows.get("flushed")).isEmpty();
    }

    @Test
    void aRepeatKeepsTheSourceVersionOfALaterRemove() {
        duringCut(cutOff -> {
            Group<String> writer = cutOff.group("rows", Codec.string()).withTimeout(BRIEF);
            awaitFailures(writer.removeManyAsync(List.of("cut-version")), writer.setAsync("cut-version", "new"));
            rows.removeVersioned("cut-version", 5);
        });
        failsWith(Kind.OUTDATED, () -> rows.set("cut-version", "old", WriteOptions.DEFAULT.withSourceVersion(4)));
    }

    /** Runs the writes with a client that is cut off, and then waits until it has repeated them. */
    private void duringCut(Consumer<GroupcacheClient> writes) {
        try (Relay relay = new Relay(cluster.address(0));
                GroupcacheClient cutOff = Calls.patient(relay.address()).build()) {
            cutOff.awaitReady(Calls.LIMIT);
            relay.cut();
            writes.accept(cutOff);
            assertThat(cutOff.stats().pendingRemovals()).isPositive();
            eventually().until(() -> cutOff.stats().connections() == 0);
            relay.restore();
            eventually().until(() -> cutOff.stats().pendingRemovals() == 0);
            assertThat(cutOff.stats().lostRemovals()).isZero();
        }
    }

    private static void awaitFailures(CompletableFuture<?>... calls) {
        assertThat(calls).allSatisfy(call -> assertThat(call).failsWithin(Calls.LIMIT));
    }

    @Test
    void getIfCachedFillsTheNearCache() {
        Group<String> near = rows.withNearCache(1 << 20);
        otherRows.getOrLoad("peeked", Loaded::of);
        eventually()
                .until(() ->
                        near.getIfCached("peeked").isPresent() && near.stats().nearHits() > 0);
        assertThat(near.stats().nearEntries()).isEqualTo(1);
    }

    @Test
    void refusalsOfNodesHaveTheirKindAndReason() {
        Group<String> unknown = client.group("unknown", Codec.string());
        failsWith(Kind.UNKNOWN_GROUP, () -> unknown.get("key"));
        failsWith(Kind.UNKNOWN_GROUP, () -> unknown.remove("key"));
        GroupcacheException tooLarge =
                failsWith(Kind.INVALID_ARGUMENT, () -> rows.set("key", "v".repeat((1 << 20) + 1)));
        assertThat(tooLarge.reason()).isEqualTo("VALUE_TOO_LARGE");
        assertThat(tooLarge.mayHaveApplied()).isFalse();
        rows.removeVersioned("versioned", 5);
        failsWith(Kind.OUTDATED, () -> rows.set("versioned", "old", WriteOptions.DEFAULT.withSourceVersion(4)));
    }

    @Test
    void aResultWithTooManyTagsIsReturnedButNotCached() {
        List<String> tags = Calls.numbered("tag-", 50_000);
        assertThat(rows.getOrLoad("many-tags", key -> Loaded.of(key).withTags(tags)))
                .hasValue("many-tags");
        assertThat(rows.getIfCached("many-tags")).isEmpty();
    }
}
