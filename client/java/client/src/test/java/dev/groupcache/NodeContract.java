// The contract with real nodes, including near caches and the errors that only they report.
package dev.groupcache;

import static dev.groupcache.Calls.eventually;
import static dev.groupcache.Calls.failsWith;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.GroupcacheException.Kind;
import dev.groupcache.nodes.TestCluster;
import java.util.List;
import java.util.function.Consumer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

abstract class NodeContract extends Contract {
    static final int NODES = 3;

    private TestCluster cluster;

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
