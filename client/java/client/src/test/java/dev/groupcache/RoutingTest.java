// Which node gets a call.
package dev.groupcache;

import static dev.groupcache.Calls.eventually;
import static dev.groupcache.Calls.failsWith;
import static dev.groupcache.Calls.resultOf;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.GroupcacheException.Kind;
import dev.groupcache.ScriptedNodes.Read;
import groupcache.v1.Cache;
import groupcache.v1.Cache.BatchAnswer;
import groupcache.v1.Cache.Owners;
import groupcache.v1.Session.SessionResponse;
import io.grpc.Status.Code;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** The owners are those of the test vectors in docs/writing-a-client.md. */
class RoutingTest {
    // The XXH64 of the name of the group "a".
    private static final long ZONE_GROUP = 0xD24EC4F1A98C6E5BL;

    private final ScriptedNodes nodes = new ScriptedNodes();
    private GroupcacheClient client;
    private Group<String> rows;

    @BeforeEach
    void connect() {
        nodes.owners = Owners.newBuilder()
                .addAllOwners(List.of("cache-0", "cache-1", "cache-2"))
                .addAllZones(List.of("east", "east", "west"))
                .addZoneGroups(ZONE_GROUP)
                .build();
        client = Calls.patient("127.0.0.1:1,127.0.0.1:2,127.0.0.1:3")
                .zone("west")
                .repeatFailedRemovals(false)
                .build(nodes);
        rows = client.group("rows", Codec.string());
        eventually().until(() -> client.stats().connections() == 3);
    }

    @AfterEach
    void close() {
        client.close();
    }

    @Test
    void readsGoToTheOwnerOrItsZoneReplicaAndWritesToTheOwner() {
        Group<String> zoned = client.group("a", Codec.string());
        assertThat(nodeOfRead(rows, "a")).isEqualTo(0);
        assertThat(nodeOfRead(rows, "foo")).isEqualTo(1);
        assertThat(nodeOfRead(zoned, "foo")).isEqualTo(2);
        zoned.removeAsync("foo");
        assertThat(nodes.nextCall().node().number).isEqualTo(1);
    }

    @Test
    void eachOwnerGetsItsKeysInOneCall() {
        rows.getManyAsync(List.of("foo", "a", "user:1", "a b"));
        assertThat(List.of(nodes.nextRead(), nodes.nextRead()))
                .map(read -> read.node().number + ":"
                        + read.call().getKeys().getKeys(1).toStringUtf8())
                .containsExactlyInAnyOrder("0:a b", "1:user:1");
    }

    @Test
    void aReadFailsOverOnceAndToAnotherZone() {
        CompletableFuture<?> call = rows.getAsync("foo");
        refuse(nodes.nextRead(), Code.UNAVAILABLE, "NOT_READY");
        Read retry = nodes.nextRead();
        assertThat(retry.node().number).isEqualTo(2);
        refuse(retry, Code.UNAVAILABLE, "NOT_READY");
        failsWith(Kind.UNAVAILABLE, () -> resultOf(call));
    }

    @Test
    void neitherALoaderErrorNorABusyNodeCausesARetryOrAFallback() {
        CompletableFuture<?> failed = rows.withFallback().lookupAsync("foo");
        refuse(nodes.nextRead(), Code.UNAVAILABLE, "LOADER_FAILED");
        failsWith(Kind.LOADER, () -> resultOf(failed));
        CompletableFuture<?> refused = rows.withFallback().lookupAsync("foo");
        refuse(nodes.nextRead(), Code.RESOURCE_EXHAUSTED, "BUSY");
        failsWith(Kind.OVERLOADED, () -> resultOf(refused));
        assertThat(client.stats().retries()).isZero();
    }

    @Test
    void aHotKeyIsReadFromAllNodes() {
        Set<Integer> used = new HashSet<>();
        for (int i = 0; i < 100_000 && used.size() < 3; i++) {
            used.add(nodeOfRead(rows, "foo"));
        }
        assertThat(used).hasSize(3);
    }

    private int nodeOfRead(Group<String> group, String key) {
        CompletableFuture<?> call = group.getAsync(key);
        Read read = nodes.nextRead();
        read.answer("value");
        resultOf(call);
        return read.node().number;
    }

    private static void refuse(Read read, Code code, String reason) {
        Cache.Failure.Builder failure =
                Cache.Failure.newBuilder().setCode(code.value()).setReason(reason);
        BatchAnswer.Builder answer =
                BatchAnswer.newBuilder().setId(read.call().getId()).setFailure(failure);
        read.node().respond(SessionResponse.newBuilder().addAnswers(answer));
    }
}
