// What a client keeps of the writes that fail, how it repeats that, and what it gives up.
package dev.groupcache;

import static dev.groupcache.Calls.eventually;
import static dev.groupcache.Calls.failsWith;
import static dev.groupcache.Calls.numbered;
import static dev.groupcache.Calls.patient;
import static dev.groupcache.Calls.resultOf;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.GroupcacheException.Kind;
import dev.groupcache.ScriptedNodes.Call;
import dev.groupcache.internal.Failure;
import groupcache.v1.Cache.AttemptOutcome;
import groupcache.v1.Cache.AttemptResult;
import groupcache.v1.Cache.FlushResponse;
import groupcache.v1.Cache.RemoveRequest;
import groupcache.v1.Cache.RemoveResponse;
import groupcache.v1.Cache.SetRequest;
import groupcache.v1.Cache.SetResponse;
import io.grpc.Status.Code;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class RepeatsTest {
    private static final Failure PARTIAL = refusal(Code.DEADLINE_EXCEEDED, "PARTIAL");
    private static final Failure DENIED = refusal(Code.PERMISSION_DENIED, "NOT_ALLOWED");

    private final Logger logger = Logger.getLogger("dev.groupcache");
    private final List<String> losses = new CopyOnWriteArrayList<>();
    private final ScriptedNodes nodes = new ScriptedNodes();
    private final FakeCluster fake = new FakeCluster();
    private GroupcacheClient client;
    private Group<String> rows;

    @BeforeEach
    void listen() {
        logger.setFilter(record -> !(record.getMessage().contains("are lost") && losses.add(record.getMessage())));
    }

    @AfterEach
    void close() {
        if (client != null) {
            client.close();
        }
        logger.setFilter(null);
    }

    @Test
    void aRepeatIsMarkedAsResentAndHasAVersionButNoValue() {
        use(patient("127.0.0.1:1").build(nodes));
        fail(rows.setAsync("key", "value"), PARTIAL);
        assertThat(client.stats().pendingRemovals()).isEqualTo(1);
        Call repeat = nodes.nextCall();
        SetRequest set = (SetRequest) repeat.request();
        assertThat(set.getAttempt().getMayHaveApplied()).isTrue();
        assertThat(set.hasSourceVersion()).isTrue();
        assertThat(set.getValue().isEmpty()).isTrue();
        repeat.reply(SetResponse.newBuilder());
        eventually().until(() -> client.stats().pendingRemovals() == 0);
    }

    @Test
    void aKeyThatFailsDuringItsRepeatIsRepeatedAgainWithItsHighestVersion() {
        use(patient("127.0.0.1:1").build(nodes));
        fail(rows.removeVersionedAsync("key", 7), PARTIAL);
        Call first = nodes.nextCall();
        fail(rows.removeAsync("key"), PARTIAL);
        assertThat(client.stats().pendingRemovals()).isEqualTo(1);
        first.reply(RemoveResponse.newBuilder());
        Call second = nodes.nextCall();
        assertThat(((RemoveRequest) second.request()).getSourceVersion()).isEqualTo(7);
        second.reply(RemoveResponse.newBuilder());
    }

    @Test
    void repeatsTakeTurnsOneAtATimeAndBackOff() {
        use(patient("127.0.0.1:1").build(nodes));
        fail(rows.removeManyAsync(List.of("a", "b")), PARTIAL);
        Call first = nodes.nextCall();
        first.fail(PARTIAL);
        Call second = nodes.nextCall();
        second.fail(PARTIAL);
        Call third = nodes.nextCall();
        assertThat(List.of(first, second, third)).map(RepeatsTest::keyOf).containsExactly("a", "b", "a");
        assertThat(Duration.ofNanos(third.arrived() - second.arrived())).isGreaterThanOrEqualTo(Duration.ofMillis(200));
        third.reply(RemoveResponse.newBuilder());
        nodes.nextCall().reply(RemoveResponse.newBuilder());
    }

    @Test
    void aCanceledRemovalIsRepeated() {
        use(patient("127.0.0.1:1").build(nodes));
        CompletableFuture<Void> call = rows.removeAsync("key");
        nodes.nextCall();
        call.cancel(false);
        Call repeat = nodes.nextCall();
        assertThat(keyOf(repeat)).isEqualTo("key");
        repeat.reply(RemoveResponse.newBuilder());
    }

    @Test
    void refusedWritesAndAtomicOperationsAreNotKept() {
        use(patient("127.0.0.1:1").build(nodes));
        fail(rows.removeAsync("key"), DENIED);
        fail(rows.setAsync("key", "value"), refusal(Code.RESOURCE_EXHAUSTED, "GROUP_FULL"));
        fail(rows.addAsync("key", 1, WriteOptions.DEFAULT), PARTIAL);
        assertThat(client.stats().pendingRemovals()).isZero();
    }

    @Test
    void aRefusedRepeatIsLostUnlessTheTokenIsUnknownOrTheGroupIsKeyValue() {
        use(patient("127.0.0.1:1").build(nodes));
        fail(rows.flushAsync(), PARTIAL);
        AttemptResult.Builder unknown = AttemptResult.newBuilder().setOutcome(AttemptOutcome.ATTEMPT_OUTCOME_UNKNOWN);
        nodes.nextCall().reply(FlushResponse.newBuilder().setAttempt(unknown));
        eventually().until(() -> client.stats().pendingRemovals() == 0);
        fail(rows.removeAsync("key"), PARTIAL);
        nodes.nextCall().fail(refusal(Code.UNAUTHENTICATED, "UNAUTHENTICATED"));
        nodes.nextCall().fail(DENIED);
        eventually().until(() -> client.stats().pendingRemovals() == 0);
        assertThat(client.stats().lostRemovals()).isEqualTo(1);
        assertThat(losses).singleElement().asString().contains("rows", "NOT_ALLOWED");
    }

    @Test
    void beyondItsBoundsTheClientCountsTheLossLogsItOnceAndFlushesNothing() {
        use(fake.newClient(patient("127.0.0.1")));
        List.of("unrelated", "key0", "key9999", "key10000").forEach(key -> rows.set(key, "old"));
        fake.setAvailable(false);
        failsWith(Kind.UNAVAILABLE, () -> rows.removeMany(numbered("key", 12_000)));
        failsWith(Kind.UNAVAILABLE, () -> rows.removeTags(numbered("tag", 600)));
        failsWith(Kind.UNAVAILABLE, () -> rows.removePrefixes(numbered("prefix", 600)));
        assertThat(client.stats().pendingRemovals()).isEqualTo(11_000);
        assertThat(client.stats().lostRemovals()).isEqualTo(2_200);
        fake.setAvailable(true);
        eventually().until(() -> client.stats().pendingRemovals() == 0);
        assertThat(fake.keys("rows")).containsExactlyInAnyOrder("unrelated", "key10000");
        assertThat(losses).hasSize(1);
    }

    @Test
    void withoutTheOptionNothingIsKept() {
        use(fake.newClient(patient("127.0.0.1").repeatFailedRemovals(false)));
        fake.setAvailable(false);
        failsWith(Kind.UNAVAILABLE, () -> rows.remove("key"));
        assertThat(client.stats().pendingRemovals()).isZero();
    }

    @Test
    void closingTriesEachRemovalOnceMoreAndLogsWhatIsLost() {
        use(patient("127.0.0.1:1").build(nodes));
        CompletableFuture<Void> call = rows.removeManyAsync(List.of("a", "b"));
        nodes.nextCall();
        CompletableFuture<Void> closed = CompletableFuture.runAsync(client::close);
        failsWith(Kind.CLOSED, () -> resultOf(call));
        nodes.nextCall().fail(PARTIAL);
        nodes.nextCall().reply(RemoveResponse.newBuilder());
        resultOf(closed);
        assertThat(nodes.calls).isEmpty();
        assertThat(client.stats().lostRemovals()).isEqualTo(1);
        assertThat(losses).hasSize(1);
    }

    @Test
    void closingTakesOneWriteTimeoutHoweverManyRepeatsHang() {
        use(patient("127.0.0.1:1").writeTimeout(Duration.ofMillis(100)).build(nodes));
        failsWith(Kind.TIMEOUT, () -> rows.removeMany(numbered("key", 1000)));
        long started = System.nanoTime();
        client.close();
        assertThat(Duration.ofNanos(System.nanoTime() - started)).isLessThan(Duration.ofSeconds(10));
        assertThat(client.stats().lostRemovals()).isEqualTo(1000);
    }

    @Test
    void aProgramThatEndsWithoutClosingItsClientExitsAndReportsTheLoss() throws IOException {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        String classPath = System.getProperty("java.class.path");
        Process process = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-cp", classPath, Script.class.getName())
                .redirectErrorStream(true)
                .start();
        try {
            assertThat(resultOf(process.onExit()).exitValue()).isZero();
            assertThat(new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8))
                    .contains("the JVM exits with 1 pending");
        } finally {
            process.destroyForcibly();
        }
    }

    static final class Script {
        public static void main(String[] arguments) {
            FakeCluster fake = new FakeCluster();
            GroupcacheClient client =
                    fake.newClient(GroupcacheClient.builder("127.0.0.1").writeTimeout(Duration.ofMillis(100)));
            fake.setAvailable(false);
            client.group("rows", Codec.string())
                    .removeAsync("key")
                    .exceptionally(error -> null)
                    .join();
        }
    }

    private void use(GroupcacheClient built) {
        client = built;
        client.awaitReady(Calls.LIMIT);
        rows = client.group("rows", Codec.string());
    }

    private void fail(CompletableFuture<?> call, Failure failure) {
        nodes.nextCall().fail(failure);
        assertThat(call).failsWithin(Calls.LIMIT);
    }

    private static String keyOf(Call remove) {
        return ((RemoveRequest) remove.request()).getKey().toStringUtf8();
    }

    private static Failure refusal(Code code, String reason) {
        return new Failure(code, reason, reason, 0, Failure.Stage.SENT);
    }
}
