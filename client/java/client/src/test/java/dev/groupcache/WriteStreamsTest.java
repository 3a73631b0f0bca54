// Which writes use a stream, and what the end of a stream means for them.
package dev.groupcache;

import static dev.groupcache.Calls.eventually;
import static dev.groupcache.Calls.failsWith;
import static dev.groupcache.Calls.next;
import static dev.groupcache.Calls.numbered;
import static dev.groupcache.Calls.resultOf;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.GroupcacheException.Kind;
import dev.groupcache.ScriptedNodes.Call;
import dev.groupcache.ScriptedNodes.WriteStream;
import dev.groupcache.internal.Failure;
import groupcache.v1.Cache.Owners;
import groupcache.v1.Cache.RemoveManyResponse;
import groupcache.v1.Cache.SetRequest;
import groupcache.v1.Cache.SetResponse;
import groupcache.v1.Session.SessionResponse;
import io.grpc.Status.Code;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class WriteStreamsTest {
    private static final Duration LIFETIME = Duration.ofSeconds(1);

    private final ScriptedNodes nodes = new ScriptedNodes();
    private GroupcacheClient client;
    private Group<String> rows;

    private record Write(long started, CompletableFuture<Void> result, Call call) {
        void succeed() {
            call.reply(SetResponse.newBuilder());
            resultOf(result);
        }

        boolean isStreamed() {
            return call.stream() != null;
        }
    }

    @BeforeEach
    void connect() {
        nodes.owners = Owners.newBuilder().setStreamsWrites(true).build();
        client = Calls.patient("127.0.0.1:1").repeatFailedRemovals(false).build(nodes);
        rows = client.group("rows", Codec.string());
        client.awaitReady(Calls.LIMIT);
    }

    @AfterEach
    void close() {
        client.close();
    }

    @Test
    void largeValuesAndSeveralKeysStayUnary() {
        streamedSet("small").succeed();
        assertThat(set("x".repeat(5000)).isStreamed()).isFalse();
        rows.removeManyAsync(List.of("a", "b"));
        Call many = nodes.nextCall();
        assertThat(many.stream()).isNull();
        many.reply(RemoveManyResponse.newBuilder());
    }

    @Test
    void aFailureInAnAnswerIsThatOfItsWrite() {
        Write write = streamedSet("value");
        write.call.fail(failure(Code.INVALID_ARGUMENT, "VALUE_TOO_LARGE", ""));
        assertThat(failsWith(Kind.INVALID_ARGUMENT, () -> resultOf(write.result))
                        .mayHaveApplied())
                .isFalse();
    }

    @Test
    void aSetOnAStreamThatFailsIsMarkedInItsRetryAndReturnsOnlyAfterItsExpiry() {
        Write write = streamedSet("value");
        // For a unary call, this status would mean that nothing was applied.
        write.call.stream().end(failure(Code.OUT_OF_RANGE, "", "too large"), false);
        assertThat(isMarked(answerRetry(write))).isTrue();
        assertThat(Duration.ofNanos(System.nanoTime() - write.started)).isGreaterThanOrEqualTo(LIFETIME);
    }

    @Test
    void aSetThatAClosingNodeHasNotStartedIsSentAgainAsItWas() {
        Write write = streamedSet("value");
        write.call.stream().end(failure(Code.UNAVAILABLE, "", "closing: open another stream and resend"), false);
        Call retry = answerRetry(write);
        assertThat(isMarked(retry)).isFalse();
        assertThat(retry.node()).isNotSameAs(write.call.node());
    }

    @Test
    void aSetForWhichTheStreamHasNoMemoryBecomesAUnaryCall() {
        Write write = streamedSet("value");
        write.call.stream().end(failure(Code.RESOURCE_EXHAUSTED, Failure.NO_ROOM, ""), false);
        Call retry = answerRetry(write);
        assertThat(isMarked(retry)).isFalse();
        assertThat(retry.stream()).isNull();
    }

    @Test
    void aWriteAfterACanceledOneWaitsForItsExpiry() {
        Write canceled = streamedSet("old");
        canceled.result.cancel(false);
        assertThat(Duration.ofNanos(set("new").call.arrived() - canceled.started))
                .isGreaterThanOrEqualTo(LIFETIME);
    }

    @Test
    void aClosingConnectionWaitsForTheAnswersOfItsWrites() {
        Write write = streamedSet("value");
        write.call.node().respond(SessionResponse.newBuilder().setClosing(true));
        resultOf(write.call.stream().halfClosed);
        // The successor answers only after the old connection has been let go.
        CompletableFuture<?> read = rows.getAsync("key");
        nodes.nextRead().answer("value");
        resultOf(read);
        assertThat(write.call.node().closed).isNotDone();
        write.succeed();
        resultOf(write.call.node().closed);
    }

    @Test
    void writesStayUnaryUntilTheirStreamIsAccepted() {
        eventually().until(() -> {
            set("value").succeed();
            return !nodes.writeStreams.isEmpty();
        });
        Write early = set("value");
        next(nodes.writeStreams).end(failure(Code.UNIMPLEMENTED, "", "refused"), false);
        assertThat(early.isStreamed()).isFalse();
        early.succeed();
    }

    @Test
    void afterAProxyHasResetAStreamNoOtherIsOpened() {
        Write write = streamedSet("value");
        write.call.stream().end(ScriptedNodes.BROKEN, true);
        answerRetry(write);
        nodes.writeStreams.clear();
        numbered("value", 5).forEach(value -> set(value).succeed());
        assertThat(nodes.writeStreams).isEmpty();
    }

    @Test
    void aStreamTakesNoMoreWritesThanItsNodeReads() {
        Write first = streamedSet("value");
        numbered("key", 280).forEach(rows::removeAsync);
        List<Call> calls = new ArrayList<>();
        while (calls.stream().allMatch(call -> call.stream() != null)) {
            calls.add(nodes.nextCall());
        }
        assertThat(calls)
                .filteredOn(call -> call.stream() == first.call.stream())
                .hasSizeLessThan(200);
    }

    @Test
    void aStreamIsReplacedBeforeAProxyWouldCutIt() {
        String value = "x".repeat(4000);
        Write write = streamedSet(value);
        WriteStream first = write.call.stream();
        int bytes = 0;
        while (write.call.stream() == first) {
            bytes += write.call.request().getSerializedSize();
            write.succeed();
            write = streamedSet(value);
        }
        assertThat(bytes).isLessThan(1 << 20);
        resultOf(first.halfClosed);
    }

    private Write set(String value) {
        long started = System.nanoTime();
        CompletableFuture<Void> result = rows.setAsync("key", value);
        return new Write(started, result, nodes.nextCall());
    }

    /** Accepts streams and answers unary calls, until a Set is on a stream. */
    private Write streamedSet(String value) {
        long deadline = System.nanoTime() + Calls.LIMIT.toNanos();
        while (System.nanoTime() - deadline < 0) {
            while (!nodes.writeStreams.isEmpty()) {
                next(nodes.writeStreams).accept();
            }
            Write write = set(value);
            if (write.isStreamed()) {
                return write;
            }
            write.succeed();
        }
        throw new AssertionError("no write uses a stream");
    }

    private Call answerRetry(Write write) {
        Call retry = nodes.nextCall();
        retry.reply(SetResponse.newBuilder());
        resultOf(write.result);
        return retry;
    }

    private static boolean isMarked(Call set) {
        return ((SetRequest) set.request()).getAttempt().getMayHaveApplied();
    }

    private static Failure failure(Code code, String reason, String message) {
        return new Failure(code, reason, message, 0, Failure.Stage.SENT);
    }
}
