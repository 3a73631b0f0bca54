// What a client sends on its streams, and what it makes of the answers.
package dev.groupcache;

import static dev.groupcache.Calls.attemptOf;
import static dev.groupcache.Calls.eventually;
import static dev.groupcache.Calls.failsWith;
import static dev.groupcache.Calls.next;
import static dev.groupcache.Calls.resultOf;
import static org.assertj.core.api.Assertions.assertThat;

import com.google.protobuf.ByteString;
import dev.groupcache.GroupcacheException.Kind;
import dev.groupcache.ScriptedNodes.Read;
import dev.groupcache.internal.Link;
import groupcache.v1.Cache;
import groupcache.v1.Lending.Invalidation;
import groupcache.v1.Lending.LeaseRequest;
import groupcache.v1.Lending.LeaseResponse;
import groupcache.v1.Lending.Loan;
import groupcache.v1.Session;
import groupcache.v1.Session.GetterRequest;
import groupcache.v1.Session.SessionResponse;
import io.grpc.Status.Code;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Predicate;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

class SessionTest {
    private final ScriptedNodes nodes = new ScriptedNodes();
    private final GroupcacheClient client = Calls.patient("127.0.0.1:1").build(nodes);
    private final Group<String> rows = client.group("rows", Codec.string());
    private final Group<String> near = rows.withNearCache(1 << 20);

    @AfterEach
    void close() {
        client.close();
    }

    @Test
    void aViewIsAcceptedOnlyIfTheNodeCoversItsAge() throws InterruptedException {
        SourceView view = SourceView.begin();
        Thread.sleep(20);
        assertThat(completeIn(view, Session.LoadAttempt.newBuilder())).isEqualTo(LoadOutcome.VIEW_UNSUPPORTED);
        assertThat(next(nodes.results).hasDeclined()).isTrue();
        assertThat(completeIn(view, Session.LoadAttempt.newBuilder().setMaxViewAgeMs(19)))
                .isEqualTo(LoadOutcome.VIEW_TOO_OLD);
        assertThat(next(nodes.results).hasDeclined()).isTrue();
        assertThat(completeIn(view, Session.LoadAttempt.newBuilder().setMaxViewAgeMs(3_600_000)))
                .isEqualTo(LoadOutcome.SENT);
        assertThat(next(nodes.results).hasValue()).isTrue();
    }

    @Test
    void aViewThatBeganAfterTheAttemptNeedsNoCheck() {
        CompletableFuture<Lookup<String>> lookup = rows.lookupAsync("key");
        askToLoad(nodes.nextRead(), Session.LoadAttempt.newBuilder());
        assertThat(attemptOf(resultOf(lookup)).outcomeFor(SourceView.begin())).isEqualTo(LoadOutcome.SENT);
    }

    @Test
    void awaitingAnAnswerEndsWithItOrTheTimeoutButNotWithAnInterrupt() {
        CompletableFuture<Lookup<String>> lookup = rows.lookupAsync("key");
        Read read = nodes.nextRead();
        askToLoad(read, Session.LoadAttempt.newBuilder());
        LoadAttempt<String> attempt = attemptOf(resultOf(lookup));
        attempt.complete(Loaded.of("value"));
        long started = System.nanoTime();
        Thread.currentThread().interrupt();
        attempt.awaitAnswer(Duration.ofMillis(50));
        assertThat(Thread.interrupted()).isTrue();
        assertThat(Duration.ofNanos(System.nanoTime() - started)).isGreaterThanOrEqualTo(Duration.ofMillis(50));
        read.answer("value");
        resultOf(CompletableFuture.runAsync(() -> attempt.awaitAnswer(Duration.ofDays(1))));
    }

    @Test
    void aSecondRequestDoesNotGetTheResultOfTheFirst() {
        CompletableFuture<Lookup<String>> lookup = rows.lookupAsync("key");
        Read read = nodes.nextRead();
        askToLoad(read, Session.LoadAttempt.newBuilder());
        attemptOf(resultOf(lookup)).complete(Loaded.of("value"));
        assertThat(next(nodes.results).hasValue()).isTrue();
        askToLoad(read, Session.LoadAttempt.newBuilder());
        assertThat(next(nodes.results).hasDeclined()).isTrue();
    }

    @Test
    void theReadsOfAGetterHaveTheNextDepth() {
        rows.withDepth(2).getOrLoadAsync("outer", key -> rows.getAsync("inner").thenApply(inner -> Loaded.of(key)));
        Read outer = nodes.nextRead();
        askToLoad(outer, Session.LoadAttempt.newBuilder());
        assertThat(outer.options().getDepth()).isEqualTo(2);
        assertThat(nodes.nextRead().options().getDepth()).isEqualTo(3);
    }

    @ParameterizedTest
    @MethodSource("failuresOfExecutors")
    void aRejectedGetterDeclinesAndFailsOnlyItsOwnCall(Throwable failure) {
        try (GroupcacheClient full = Calls.patient("127.0.0.1:1")
                .executor(task -> throwUnchecked(failure))
                .build(nodes)) {
            CompletableFuture<?> call = CompletableFuture.runAsync(
                    () -> full.group("rows", Codec.string()).getOrLoad("key", Loaded::of));
            askToLoad(nodes.nextRead(), Session.LoadAttempt.newBuilder());
            assertThat(failsWith(Kind.OVERLOADED, () -> resultOf(call))).hasMessageContaining(failure.toString());
            assertThat(next(nodes.results).hasDeclined()).isTrue();
        }
    }

    static List<Throwable> failuresOfExecutors() {
        return List.of(
                new RejectedExecutionException("full"),
                new IllegalStateException("no request scope"),
                new OutOfMemoryError("unable to create native thread"),
                new IOException("from Kotlin"));
    }

    @Test
    void whateverAGetterThrowsEndsItsLoad() {
        RuntimeException unprintable = new IllegalStateException() {
            private static final long serialVersionUID = 1;

            @Override
            public String getMessage() {
                throw new UnsupportedOperationException();
            }
        };
        for (Throwable failure : List.of(new Throwable(), unprintable)) {
            rows.getOrLoadAsync(failure.getClass().getName(), key -> throwUnchecked(failure));
            askToLoad(nodes.nextRead(), Session.LoadAttempt.newBuilder());
            assertThat(next(nodes.results).getFailure().getMessage())
                    .isEqualTo(failure.getClass().getName());
        }
    }

    @SuppressWarnings("unchecked")
    private static <T, E extends Throwable> T throwUnchecked(Throwable failure) throws E {
        throw (E) failure;
    }

    @Test
    void readsOfOneKeyShareOnlyCallsThatAreSentAfterThem() {
        client.awaitReady(Calls.LIMIT);
        List<CompletableFuture<Optional<String>>> early = List.of(rows.getAsync("key"), rows.getAsync("key"));
        List<Read> sent = List.of(nodes.nextRead(), nodes.nextRead());
        List<CompletableFuture<Optional<String>>> late = new ArrayList<>();
        for (int i = 0; i < 1000; i++) {
            late.add(rows.getAsync("key"));
        }
        sent.forEach(read -> read.answer("old"));
        early.forEach(call -> assertThat(resultOf(call)).hasValue("old"));
        List<Read> shared = new ArrayList<>();
        eventually().until(() -> {
            for (Read read = nodes.reads.poll(); read != null; read = nodes.reads.poll()) {
                shared.add(read);
                read.answer("new");
            }
            return late.stream().allMatch(CompletableFuture::isDone);
        });
        late.forEach(call -> assertThat(resultOf(call)).hasValue("new"));
        assertThat(shared).hasSizeLessThan(late.size());
    }

    @Test
    void aPrivateValueOrRedirectReachesOneRead() {
        client.awaitReady(Calls.LIMIT);
        for (boolean isRedirect : List.of(false, true)) {
            List<CompletableFuture<String>> calls = new ArrayList<>();
            for (int i = 0; i < 100; i++) {
                calls.add(
                        rows.getAsync("key").handle((value, error) -> error == null ? value.get() : error.toString()));
            }
            eventually().until(() -> {
                for (Read read = nodes.reads.poll(); read != null; read = nodes.reads.poll()) {
                    read.node().respond(privateAnswer(read, isRedirect));
                }
                return calls.stream().allMatch(CompletableFuture::isDone);
            });
            assertThat(calls.stream().map(Calls::resultOf)).doesNotHaveDuplicates();
        }
    }

    private static SessionResponse.Builder privateAnswer(Read read, boolean isRedirect) {
        String token = "token " + read.call().getId();
        SessionResponse.Builder response = read.answerWith(token);
        Cache.BatchAnswer.Builder answer = response.getAnswers(0).toBuilder();
        if (isRedirect) {
            answer.setFailure(Cache.Failure.newBuilder()
                    .setCode(Code.FAILED_PRECONDITION.value())
                    .setReason("LOADER_FAILED")
                    .setMessage(token)
                    .setSourceStatus(Cache.SourceStatus.newBuilder().setIsPrivate(true)));
        } else {
            answer.setGet(answer.getGet().toBuilder().setIsPrivate(true));
        }
        return response.setAnswers(0, answer);
    }

    @Test
    void callsThatWaitTogetherAreSentTogether() {
        CompletableFuture<Optional<String>> first = rows.getAsync("first");
        Read read = nodes.nextRead();
        read.node().pause(() -> Calls.numbered("key", 50).forEach(rows::getAsync));
        read.answer("value");
        resultOf(first);
        eventually().until(() -> nodes.reads.size() == 50);
        assertThat(client.stats().batches()).isEqualTo(2);
    }

    @Test
    void anAnswerThatAnInvalidationHasOvertakenIsNotKept() {
        CompletableFuture<Optional<String>> call = near.getAsync("key");
        Read read = nodes.nextRead();
        Invalidation.Builder removal =
                Invalidation.newBuilder().setSequence(2).setGroup("rows").addKeys(ByteString.copyFromUtf8("key"));
        read.node()
                .respond(SessionResponse.newBuilder()
                        .setLease(LeaseResponse.newBuilder().addInvalidations(removal)));
        awaitLeaseRequest(request -> request.getAcknowledged() == 2);
        lend(read, "old");
        assertThat(resultOf(call)).hasValue("old");
        assertThat(near.stats().nearEntries()).isZero();
    }

    @Test
    void copiesSurviveACutOnlyIfTheNodeResumesTheirLease() {
        ScriptedNodes.Node first = borrow("key");
        first.cut();
        LeaseRequest resume = awaitLeaseRequest(LeaseRequest::hasResume);
        assertThat(resume.getResume().getLeaseId().toStringUtf8()).isEqualTo("first");
        // Its answer follows the renewal.
        ScriptedNodes.Node second = borrow("other");
        assertThat(near.getAsync("key")).isCompletedWithValue(Optional.of("lent"));

        nodes.leaseId = "another";
        second.cut();
        assertThat(awaitLeaseRequest(LeaseRequest::hasResume).getResume().getAttempt())
                .isEqualTo(2);
        borrow("third");
        assertThat(near.getAsync("key")).isNotDone();
    }

    @Test
    void closingReleasesTheLeaseAndItsCopies() {
        borrow("key");
        client.close();
        awaitLeaseRequest(LeaseRequest::getRelease);
        failsWith(Kind.CLOSED, () -> near.get("key"));
    }

    @Test
    void aReadOnACutStreamIsSentAgainUnlessItsGetterHasReturned() {
        CompletableFuture<Optional<String>> loaded =
                rows.getOrLoadAsync("loaded", key -> CompletableFuture.completedFuture(Loaded.of("own")));
        Read read = nodes.nextRead();
        askToLoad(read, Session.LoadAttempt.newBuilder());
        next(nodes.results);
        CompletableFuture<Optional<String>> waiting = rows.getAsync("waiting");
        nodes.nextRead().node().cut();
        nodes.nextRead().answer("again");
        assertThat(resultOf(waiting)).hasValue("again");
        assertThat(resultOf(loaded)).hasValue("own");
    }

    @Test
    void aCallSurvivesASlowFirstConnectionThatFails() {
        AtomicBoolean isFirst = new AtomicBoolean(true);
        Link.Dialer slow = (loop, address, token) -> {
            if (isFirst.getAndSet(false)) {
                // Longer than calls wait for a reconnect.
                new CompletableFuture<Void>()
                        .completeOnTimeout(null, 2100, TimeUnit.MILLISECONDS)
                        .join();
                throw new IOException("the node has closed the connection");
            }
            return nodes.dial(loop, address, token);
        };
        try (GroupcacheClient starting = Calls.patient("127.0.0.1:1").build(slow)) {
            CompletableFuture<Optional<String>> call =
                    starting.group("rows", Codec.string()).getAsync("key");
            nodes.nextRead().answer("value");
            assertThat(resultOf(call)).hasValue("value");
        }
    }

    private LoadOutcome completeIn(SourceView view, Session.LoadAttempt.Builder wanted) {
        CompletableFuture<Lookup<String>> lookup = rows.lookupAsync("key");
        askToLoad(nodes.nextRead(), wanted);
        LoadAttempt<String> attempt = attemptOf(resultOf(lookup));
        LoadOutcome predicted = attempt.outcomeFor(view);
        assertThat(attempt.complete(Loaded.of("value").readIn(view))).isEqualTo(predicted);
        return predicted;
    }

    private ScriptedNodes.Node borrow(String key) {
        CompletableFuture<Optional<String>> call = near.getAsync(key);
        Read read = nodes.nextRead();
        lend(read, "lent");
        resultOf(call);
        assertThat(near.getAsync(key)).isCompletedWithValue(Optional.of("lent"));
        return read.node();
    }

    private LeaseRequest awaitLeaseRequest(Predicate<LeaseRequest> condition) {
        return eventually().until(nodes.leaseRequests::poll, request -> request != null && condition.test(request));
    }

    private static void lend(Read read, String value) {
        Loan.Builder loan = Loan.newBuilder().setCallId(read.call().getId()).setSequence(1);
        read.node()
                .respond(read.answerWith(value)
                        .setLease(LeaseResponse.newBuilder().addLoans(loan)));
    }

    private static void askToLoad(Read read, Session.LoadAttempt.Builder attempt) {
        GetterRequest.Builder request = GetterRequest.newBuilder()
                .setCallId(read.call().getId())
                .setTimeoutMs(Calls.LIMIT.toMillis())
                .addAttempts(
                        attempt.setId(read.call().getId()).setKey(read.call().getKey()));
        read.node().respond(SessionResponse.newBuilder().addLoads(request));
    }
}
