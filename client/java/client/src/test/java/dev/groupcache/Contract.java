// What a client does with the fake and with real nodes alike.
package dev.groupcache;

import static dev.groupcache.Calls.attemptOf;
import static dev.groupcache.Calls.eventually;
import static dev.groupcache.Calls.failsWith;
import static dev.groupcache.Calls.next;
import static dev.groupcache.Calls.numbered;
import static dev.groupcache.Calls.resultOf;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.GroupcacheException.Kind;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;

@TestInstance(TestInstance.Lifecycle.PER_CLASS)
abstract class Contract {
    /** A node that lost its lease on a busy host would load a key again. */
    static final String GROUPS = """
            - {name: rows, loader: Caller, maxBytes: 64Mi, loadTimeoutMilliseconds: 60000, nearCache: Leased}
            - {name: notes, loader: None, copies: 1, eviction: Allowed, maxBytes: 16Mi}
            invalidation: {stalenessBoundSeconds: 10}
            """;

    GroupcacheClient client;
    GroupcacheClient otherClient;
    Group<String> rows;
    Group<String> otherRows;

    /** Returns a client that is ready. */
    abstract GroupcacheClient newClient();

    @BeforeEach
    void connect() {
        client = newClient();
        otherClient = newClient();
        rows = client.group("rows", Codec.string());
        otherRows = otherClient.group("rows", Codec.string());
    }

    @AfterEach
    void disconnect() {
        client.close();
        otherClient.close();
    }

    @Test
    void aLoadedValueIsCachedUntilItIsRemoved() {
        assertThat(rows.get("jürgen/🦀")).isEmpty();
        assertThat(rows.getOrLoad("jürgen/🦀", key -> Loaded.of("first"))).hasValue("first");
        assertThat(otherRows.getOrLoad("jürgen/🦀", key -> Loaded.of("second"))).hasValue("first");
        otherRows.remove("jürgen/🦀");
        assertThat(rows.getOrLoad("jürgen/🦀", key -> Loaded.of(""))).hasValue("");
        assertThat(rows.getOrLoad("nobody", key -> Loaded.notFound())).isEmpty();

        assertThat(rows.stats().misses()).isEqualTo(4);
        assertThat(rows.stats().getterCalls()).isEqualTo(3);
        assertThat(otherRows.stats().hits()).isEqualTo(1);
        assertThat(otherRows.stats().writes()).isEqualTo(1);
    }

    @Test
    void aHundredCallersInTwoClientsShareOneLoad() {
        BlockingQueue<CompletableFuture<Loaded<String>>> loads = new LinkedBlockingQueue<>();
        List<CompletableFuture<Optional<String>>> calls = new ArrayList<>();
        for (int i = 0; i < 100; i++) {
            calls.add((i % 2 == 0 ? rows : otherRows).getOrLoadAsync("herd", key -> pending(loads)));
        }
        next(loads).complete(Loaded.of("value"));
        calls.forEach(call -> assertThat(resultOf(call)).hasValue("value"));
        assertThat(loads).isEmpty();
    }

    @Test
    void aLoadThatARemoveOvertakesIsNotCached() {
        LoadAttempt<String> slow = attemptOf(rows.lookup("overtaken"));
        otherRows.remove("overtaken");
        slow.complete(Loaded.of("old"));
        resultOf(slow.answered());
        assertThat(otherRows.getOrLoad("overtaken", key -> Loaded.of("new"))).hasValue("new");
    }

    @Test
    void theCallerOfAFailingGetterGetsItsExceptionAndNothingIsCached() {
        IOException original = new IOException("the database is down");
        GroupcacheException failure = failsWith(
                Kind.LOADER,
                () -> rows.getOrLoad("failing", key -> {
                    throw original;
                }));
        assertThat(failure).hasMessageContaining("the database is down").cause().isSameAs(original);
        assertThat(failsWith(Kind.LOADER, () -> rows.getOrLoad("failing", key -> null)))
                .hasMessageContaining("Loaded.notFound()");
        assertThat(rows.getOrLoad("failing", Loaded::of)).hasValue("failing");
        assertThat(rows.stats().readErrors()).isEqualTo(2);
    }

    @Test
    void anAttemptIsCompletedOnceFromAnyThread() {
        LoadAttempt<String> attempt = attemptOf(rows.lookup("attempt"));
        CompletableFuture<Lookup<String>> waiter = otherRows.lookupAsync("attempt");
        assertThat(resultOf(CompletableFuture.supplyAsync(() -> attempt.complete(Loaded.of("value")))))
                .isEqualTo(LoadOutcome.SENT);
        assertThat(attempt.complete(Loaded.of("again"))).isEqualTo(LoadOutcome.NOT_NEEDED);
        assertThat(resultOf(waiter)).isEqualTo(new Lookup.Found<>("value"));
        resultOf(attempt.answered());
        assertThat(rows.getIfCached("attempt")).hasValue("value");
    }

    @Test
    void aDeclinedAttemptPassesToEachWaiterInTurn() {
        BlockingQueue<Lookup<String>> turns = new LinkedBlockingQueue<>();
        for (int i = 0; i < 10; i++) {
            (i % 2 == 0 ? rows : otherRows).lookupAsync("declined").thenAccept(turns::add);
        }
        for (int i = 0; i < 10; i++) {
            attemptOf(next(turns)).close();
        }
        assertThat(rows.getIfCached("declined")).isEmpty();
    }

    @Test
    void theLoadOfAClosedClientPassesOn() {
        attemptOf(rows.lookup("orphan"));
        CompletableFuture<Optional<String>> own = rows.getAsync("orphan");
        CompletableFuture<Lookup<String>> other = otherRows.lookupAsync("orphan");
        client.close();
        attemptOf(resultOf(other)).close();
        failsWith(Kind.CLOSED, () -> resultOf(own));
        failsWith(Kind.CLOSED, () -> rows.get("orphan"));
        failsWith(Kind.CLOSED, () -> resultOf(rows.removeAsync("orphan")));
    }

    @Test
    void getIfCachedDoesNotWaitForALoad() {
        try (LoadAttempt<String> running = attemptOf(rows.lookup("running"))) {
            assertThat(otherRows.getIfCached("running")).isEmpty();
            assertThat(running.complete(Loaded.of("value"))).isEqualTo(LoadOutcome.SENT);
        }
    }

    @Test
    void eachOfManyKeysHasItsOwnResult() {
        List<String> keys = new ArrayList<>(numbered("many-", 1500));
        keys.addAll(List.of("many-0", "many-absent", "many-failed", ""));
        store(rows, "many-1", "cached", WriteOptions.DEFAULT);
        ConcurrentLinkedQueue<String> asked = new ConcurrentLinkedQueue<>();
        Results<String> results = rows.getOrLoadMany(keys, missing -> {
            asked.addAll(missing);
            Map<String, Loaded<String>> loaded = new HashMap<>();
            missing.forEach(key -> loaded.put(key, Loaded.of(key)));
            loaded.remove("many-absent");
            loaded.put("many-failed", Loaded.failed(new IOException("broken")));
            return loaded;
        });
        assertThat(asked).hasSize(1501).doesNotContain("many-1");
        assertThat(results.partialValues().keySet()).containsExactlyElementsOf(numbered("many-", 1500));
        assertThat(results.partialValues()).containsEntry("many-1", "cached").containsEntry("many-1499", "many-1499");
        assertThat(results.failures().values())
                .extracting(GroupcacheException::kind)
                .containsExactly(Kind.LOADER, Kind.INVALID_ARGUMENT);
        failsWith(Kind.LOADER, results::values);

        rows.removeMany(numbered("many-", 1499));
        assertThat(rows.getMany(numbered("many-", 1500)).values()).containsOnlyKeys("many-1499");
    }

    @Test
    void largeValuesArriveWhole() {
        Group<byte[]> blobs = client.group("rows", Codec.bytes());
        byte[] value = new byte[900_000];
        new Random(1).nextBytes(value);
        // Together they exceed what one answer to a GetMany may have.
        List<String> keys = numbered("large-", 6);
        keys.forEach(key ->
                assertThat(blobs.getOrLoad(key, unused -> Loaded.of(value))).hasValue(value));
        assertThat(blobs.getMany(keys).values().values()).hasSize(6).allMatch(read -> Arrays.equals(read, value));
    }

    @Test
    void tagsPrefixesAndFlushRemoveOnlyWhatTheyCover() {
        rows.getOrLoad("tagged-1", key -> Loaded.of(key).withTags("team"));
        store(rows, "tagged-2", "value", WriteOptions.DEFAULT.withTags("team", "other"));
        store(rows, "prefix:1", "value", WriteOptions.DEFAULT);
        store(rows, "prefixed", "value", WriteOptions.DEFAULT);
        List<String> keys = List.of("tagged-1", "tagged-2", "prefix:1", "prefixed");
        otherRows.removeTags(List.of("team"));
        assertThat(rows.getMany(keys).values()).containsOnlyKeys("prefix:1", "prefixed");
        otherRows.removePrefixes(List.of("prefix:"));
        assertThat(rows.getMany(keys).values()).containsOnlyKeys("prefixed");
        otherRows.flush();
        assertThat(rows.getMany(keys).values()).isEmpty();
    }

    @Test
    void aResultWithATtlOfZeroIsNotCached() {
        assertThat(rows.getOrLoad("brief", key -> Loaded.of("value").withTtl(Duration.ZERO)))
                .hasValue("value");
        assertThat(rows.getIfCached("brief")).isEmpty();
    }

    @Test
    void aValueThatCannotBeDecodedIsLoadedDirectlyAndStays() {
        byte[] invalid = {(byte) 0xFF};
        Group<byte[]> blobs = client.group("rows", Codec.bytes());
        store(blobs, "binary", invalid, WriteOptions.DEFAULT);
        failsWith(Kind.CODEC, () -> rows.get("binary"));
        assertThat(rows.getIfCached("binary")).isEmpty();
        assertThat(blobs.get("binary")).hasValue(invalid);
        assertThat(rows.getOrLoad("binary", Loaded::of)).hasValue("binary");
        assertThat(rows.stats().fallbacks()).isEqualTo(1);
    }

    @Test
    void aResultFromAViewBeforeARemoveReachesOnlyItsCaller() {
        SourceView view = SourceView.begin();
        otherRows.remove("old-view");
        assertThat(rows.getOrLoad("old-view", key -> Loaded.of("old").readIn(view)))
                .hasValue("old");
        assertThat(resultOf(rows.offer("old-view", Loaded.of("old"), view))).isEqualTo(refusalOfViews());
        assertThat(otherRows.getOrLoad("old-view", key -> Loaded.of("new"))).hasValue("new");
        assertThat(resultOf(rows.offer("old-view", Loaded.of("old"), view))).isEqualTo(LoadOutcome.NOT_NEEDED);
    }

    @Test
    void badArgumentsFailOnlyTheirOwnCall() {
        failsWith(Kind.INVALID_ARGUMENT, () -> rows.get(""));
        failsWith(Kind.INVALID_ARGUMENT, () -> rows.get("k".repeat(300_000)));
        failsWith(Kind.INVALID_ARGUMENT, () -> rows.remove("half \ud83e"));
        failsWith(Kind.INVALID_ARGUMENT, () -> rows.removePrefixes(List.of("")));
        failsWith(Kind.INVALID_ARGUMENT, () -> rows.set("huge", "v".repeat(9 << 20)));
        failsWith(Kind.CODEC, () -> resultOf(rows.setAsync("text", "half \ud83e")));
        LoadAttempt<String> attempt = attemptOf(rows.lookup("unencodable"));
        failsWith(Kind.CODEC, () -> attempt.complete(Loaded.of("half \ud83e")));
        resultOf(attempt.answered());
        assertThat(rows.getOrLoad("unencodable", Loaded::of)).hasValue("unencodable");
    }

    @Test
    void atomicOperationsSeeEachOther() {
        Group<String> notes = client.group("notes", Codec.string());
        eventually().ignoreException(GroupcacheException.class).untilAsserted(() -> notes.set("text", "text"));
        assertThat(notes.add("count", 2, WriteOptions.DEFAULT)).isEqualTo(2);
        assertThat(notes.add("count", -5, WriteOptions.DEFAULT)).isEqualTo(-3);
        failsWith(Kind.NOT_A_NUMBER, () -> notes.add("text", 1, WriteOptions.DEFAULT));
        assertThat(notes.setIfMissing("lock", "mine", WriteOptions.DEFAULT)).isTrue();
        assertThat(notes.setIfMissing("lock", "yours", WriteOptions.DEFAULT)).isFalse();
        assertThat(notes.get("lock")).hasValue("mine");
    }

    LoadOutcome refusalOfViews() {
        return LoadOutcome.VIEW_TOO_OLD;
    }

    /** For the clusters that can check views. */
    void checkThatARecentViewIsCached() {
        eventually().until(() -> {
            SourceView view = SourceView.begin();
            return resultOf(rows.offer("recent-view", Loaded.of("value"), view)) == LoadOutcome.SENT;
        });
        assertThat(otherRows.getIfCached("recent-view")).hasValue("value");
    }

    /** A Set that is slow may only invalidate its key. */
    private static <V> void store(Group<V> group, String key, V value, WriteOptions options) {
        eventually().until(() -> {
            group.set(key, value, options);
            return group.getIfCached(key).isPresent();
        });
    }

    private static CompletableFuture<Loaded<String>> pending(BlockingQueue<CompletableFuture<Loaded<String>>> loads) {
        CompletableFuture<Loaded<String>> load = new CompletableFuture<>();
        loads.add(load);
        return load;
    }
}
