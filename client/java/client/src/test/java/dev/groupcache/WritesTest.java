// The rules A1 to A4 of docs/design/resent-writes.md.
package dev.groupcache;

import static dev.groupcache.Calls.failsWith;
import static dev.groupcache.Calls.resultOf;
import static dev.groupcache.ScriptedNodes.BROKEN;
import static org.assertj.core.api.Assertions.assertThat;

import com.google.protobuf.ByteString;
import dev.groupcache.GroupcacheException.Kind;
import dev.groupcache.ScriptedNodes.Call;
import dev.groupcache.internal.Failure;
import groupcache.v1.Cache.Attempt;
import groupcache.v1.Cache.AttemptOutcome;
import groupcache.v1.Cache.AttemptResult;
import groupcache.v1.Cache.NodeTime;
import groupcache.v1.Cache.RemoveManyRequest;
import groupcache.v1.Cache.RemoveManyResponse;
import groupcache.v1.Cache.SetRequest;
import groupcache.v1.Cache.SetResponse;
import groupcache.v1.Cache.UpdateResponse;
import io.grpc.Status.Code;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class WritesTest {
    private static final Duration LIFETIME = Duration.ofSeconds(1);

    private final ScriptedNodes nodes = new ScriptedNodes();
    private final GroupcacheClient client =
            Calls.patient("127.0.0.1:1").repeatFailedRemovals(false).build(nodes);
    private final Group<String> rows = client.group("rows", Codec.string());
    private long started;

    @BeforeEach
    void connect() {
        client.awaitReady(Calls.LIMIT);
        started = System.nanoTime();
    }

    @AfterEach
    void close() {
        client.close();
    }

    @Test
    void anExpiredAttemptIsSentAgainWithTheRemainingKeysAndTheNodesTime() {
        CompletableFuture<Void> call = rows.removeManyAsync(List.of("a", "b", "c"));
        AttemptResult.Builder expired = result(AttemptOutcome.ATTEMPT_OUTCOME_EXPIRED)
                .addRemainingKeys(2)
                .setTime(NodeTime.newBuilder().setProcess(7).setMilliseconds(1_000_000));
        nodes.nextCall().reply(RemoveManyResponse.newBuilder().setAttempt(expired));
        Call second = nodes.nextCall();
        RemoveManyRequest request = (RemoveManyRequest) second.request();
        assertThat(request.getKeysList()).containsExactly(ByteString.copyFromUtf8("c"));
        assertThat(request.getAttempt().getMayHaveApplied()).isFalse();
        // Twice the lifetime, less the drift.
        assertThat(request.getAttempt().getExpiries(1).getMilliseconds()).isGreaterThanOrEqualTo(1_001_968);
        assertThat(call).isNotDone();
        second.reply(RemoveManyResponse.newBuilder().setAttempt(result(AttemptOutcome.ATTEMPT_OUTCOME_APPLIED)));
        resultOf(call);
    }

    @Test
    void aSetWithoutAReplyIsMarkedInItsRetryAndReturnsOnlyAfterItsExpiry() {
        CompletableFuture<Void> call = rows.setAsync("key", "value");
        nodes.nextCall().fail(BROKEN);
        Call retry = nodes.nextCall();
        assertThat(attemptOf(retry).getMayHaveApplied()).isTrue();
        retry.reply(SetResponse.newBuilder().setAttempt(result(AttemptOutcome.ATTEMPT_OUTCOME_APPLIED)));
        resultOf(call);
        assertThat(Duration.ofNanos(System.nanoTime() - started)).isGreaterThanOrEqualTo(LIFETIME);
    }

    @Test
    void aRetryThatTheNodeRefusesHasAnUnknownOutcome() {
        CompletableFuture<Void> call = rows.setAsync("key", "value");
        nodes.nextCall().fail(BROKEN);
        nodes.nextCall().reply(SetResponse.newBuilder().setAttempt(result(AttemptOutcome.ATTEMPT_OUTCOME_UNKNOWN)));
        assertThat(failsWith(Kind.UNAVAILABLE, () -> resultOf(call)).mayHaveApplied())
                .isTrue();
    }

    @Test
    void anAtomicOperationIsSentAgainOnlyIfNoNodeHasStartedIt() {
        CompletableFuture<Long> refused = rows.addAsync("key", 1, WriteOptions.DEFAULT);
        nodes.nextCall().fail(new Failure(Code.UNAVAILABLE, "", "refused", 0, Failure.Stage.UNSENT));
        nodes.nextCall().fail(new Failure(Code.RESOURCE_EXHAUSTED, Failure.BUSY, "busy", 0, Failure.Stage.SENT));
        nodes.nextCall().reply(UpdateResponse.newBuilder().setSum(1));
        assertThat(resultOf(refused)).isEqualTo(1);

        CompletableFuture<Long> lost = rows.addAsync("key", 1, WriteOptions.DEFAULT);
        nodes.nextCall().fail(BROKEN);
        assertThat(failsWith(Kind.UNAVAILABLE, () -> resultOf(lost)).mayHaveApplied())
                .isTrue();
        assertThat(nodes.calls).isEmpty();
    }

    @Test
    void aWriteAfterACanceledOneWaitsForItsExpiry() {
        CompletableFuture<Void> canceled = rows.setAsync("key", "old");
        nodes.nextCall();
        canceled.whenComplete((unused, error) -> rows.setAsync("key", "new"));
        canceled.cancel(false);
        assertThat(Duration.ofNanos(nodes.nextCall().arrived() - started)).isGreaterThanOrEqualTo(LIFETIME);
    }

    private static Attempt attemptOf(Call set) {
        return ((SetRequest) set.request()).getAttempt();
    }

    private static AttemptResult.Builder result(AttemptOutcome outcome) {
        return AttemptResult.newBuilder().setOutcome(outcome);
    }
}
