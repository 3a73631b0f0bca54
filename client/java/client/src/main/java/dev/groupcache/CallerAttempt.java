// A load attempt in the hands of the application.
package dev.groupcache;

import dev.groupcache.internal.Attempt;
import dev.groupcache.internal.Failure;
import dev.groupcache.internal.Outcome;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

final class CallerAttempt<V> implements LoadAttempt<V> {
    private final Handle<V> handle;
    private final Attempt attempt;

    CallerAttempt(Handle<V> handle, Attempt attempt) {
        this.handle = handle;
        this.attempt = attempt;
    }

    @Override
    public LoadOutcome complete(Loaded<V> result) {
        if (attempt.hasEnded()) {
            return LoadOutcome.NOT_NEEDED;
        }
        try {
            return EncodedResult.of(handle, result).end(attempt);
        } catch (Throwable e) {
            fail(e);
            throw e;
        }
    }

    @Override
    public void fail(Throwable error) {
        EncodedResult.of(error).end(attempt);
    }

    @Override
    public void decline() {
        attempt.decline(Failure.DECLINED);
    }

    @Override
    public LoadOutcome outcomeFor(SourceView view) {
        return attempt.hasEnded()
                ? LoadOutcome.NOT_NEEDED
                : EncodedResult.outcomeOf(attempt, attempt.check(view.began()));
    }

    @Override
    public CompletableFuture<Void> answered() {
        return attempt.outcome().thenRunAsync(() -> {}, handle.engine().threads());
    }

    @Override
    public void awaitAnswer(Duration timeout) {
        long deadline = System.nanoTime() + Arguments.timeout(timeout);
        CountDownLatch answered = new CountDownLatch(1);
        attempt.outcome().thenRun(answered::countDown);
        boolean wasInterrupted = false;
        while (answered.getCount() > 0 && System.nanoTime() - deadline < 0) {
            try {
                answered.await(deadline - System.nanoTime(), TimeUnit.NANOSECONDS);
            } catch (InterruptedException e) {
                wasInterrupted = true;
            }
        }
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    @Override
    public CompletableFuture<Optional<V>> servedValue() {
        return attempt.outcome().thenApplyAsync(this::valueOf, handle.engine().threads());
    }

    @Override
    public boolean isDirect() {
        return attempt.isDirect();
    }

    @Override
    public Optional<String> outage() {
        return Optional.ofNullable(attempt.outage());
    }

    private Optional<V> valueOf(Outcome outcome) {
        try {
            return Optional.ofNullable(outcome.value()).map(handle::decode);
        } catch (GroupcacheException undecodable) {
            return Optional.empty();
        }
    }
}
