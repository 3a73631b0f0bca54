// Sends a write so that it takes effect at most once, and never after a later one.
package dev.groupcache.internal;

import com.google.protobuf.ByteString;
import groupcache.v1.Cache;
import groupcache.v1.Cache.AttemptResult;
import java.util.List;
import java.util.function.Consumer;

/** A1 to A4 are the rules in docs/design/resent-writes.md. */
final class Write extends Operation<WriteResult> {
    // How long the first attempt of a small write is valid. A large one gets as much again for each MiB.
    private static final long LIFETIME = Loop.millis(1000);
    private static final int BYTES_PER_LIFETIME = 1 << 20;
    private static final int MAX_BUSY_RETRIES = 3;

    private final Pool pool;
    private final AbandonedWrites abandoned;
    private final long timeout;
    private final Consumer<Failure> onFailed;
    private WriteRequest request;
    // Whether it repeats a write that has failed. All its attempts are then marked as resent (A2).
    private boolean isRepeat;
    // How long the next attempt is valid.
    private long lifetime;
    // The latest expiry of the attempts that ended without a reply.
    private long unanswered = System.nanoTime();
    // The last failure after which the write may have been applied.
    private Failure doubt;
    // The result, while it is held back for A3.
    private WriteResult held;
    private Sender sender;

    /** {@code onFailed} runs before the caller learns of the failure. */
    Write(Pool pool, AbandonedWrites abandoned, WriteRequest request, long timeout, Consumer<Failure> onFailed) {
        super(pool.shared.loop, timeout);
        this.pool = pool;
        this.abandoned = abandoned;
        this.timeout = timeout;
        this.onFailed = onFailed;
        this.request = request;
        this.lifetime = LIFETIME * (1 + request.message().getSerializedSize() / BYTES_PER_LIFETIME);
    }

    static Write repeat(Pool pool, AbandonedWrites abandoned, WriteRequest request, long timeout) {
        Write write = new Write(pool, abandoned, request, timeout, failure -> {});
        write.isRepeat = true;
        return write;
    }

    void start() {
        List<ByteString> keys = request.keys();
        Route route = Route.ANY;
        if (keys.size() == 1) {
            route = new Route(Route.Kind.WRITE, Xxh64.hash(keys.get(0).toStringUtf8()), "");
            pool.shared.hotKeys.recordWrite(
                    route.keyHash(), pool.table().connections.size());
        }
        sender = new Sender(route);
        // A4.
        runAt(abandoned.expiry(keys), sender::dispatch);
    }

    @Override
    void interrupt(Failure failure) {
        if (isDone()) {
            return;
        }
        if (sender != null) {
            sender.stop(failure);
        }
        if (Loop.until(unanswered) > 0) {
            abandoned.add(request.keys(), unanswered);
        }
        complete(held == null ? new WriteResult(null, failure, doubt != null) : held);
    }

    private void finish(WriteResult outcome) {
        // Only a read-through group accepts a second attempt, and a late invalidation does no harm there.
        if (outcome.failure() == null && request.isRemoval()) {
            complete(outcome);
            return;
        }
        // A3: return only when no attempt can be applied any more.
        held = outcome;
        runAt(unanswered, () -> complete(outcome));
    }

    private void complete(WriteResult outcome) {
        if (!isDone() && outcome.failure() != null) {
            onFailed.accept(outcome.failure());
        }
        result().complete(outcome);
    }

    private void runAt(long time, Runnable task) {
        if (Loop.until(time) > 0) {
            loop.after(Loop.until(time), task);
        } else {
            task.run();
        }
    }

    /** Sends the attempts. */
    private final class Sender extends RoutedCall implements Slots.Waiter {
        private Connection connection;
        private int refusals;
        private boolean mayStream = true;
        // Of the attempt on its way. Without one, cancelCall is null.
        private Runnable cancelCall;
        private long expiry;

        Sender(Route route) {
            super(Write.this.pool, Write.this, route);
        }

        @Override
        void sendOn(Connection picked) {
            connection = picked;
            WriteStream stream = mayStream && request.fitsStream() ? picked.writeStream() : null;
            if (stream == null) {
                picked.writes.acquire(this);
            } else {
                cancelCall = () -> {};
                picked.call(stream, request.streamedWith(nextAttempt()), deadline, this::onReply);
            }
        }

        @Override
        public void admit() {
            cancelCall = connection.call(
                    connection.writes, request.method(), request.with(nextAttempt()), deadline, this::onReply);
        }

        @Override
        public void reject() {
            retry(connection, Failure.RETIRED);
        }

        @Override
        void giveUp(Failure failure) {
            finish(new WriteResult(null, doubt == null ? failure : doubt, doubt != null));
        }

        @Override
        boolean isWorthWaitingForConnection() {
            return !isRepeat && pool.isWorthWaitingToWrite(timeout);
        }

        @Override
        boolean backsOff(Failure failure) {
            if (!failure.is(Failure.BUSY)) {
                return false;
            }
            refusals++;
            return refusals <= MAX_BUSY_RETRIES && pool.shared.busyRetries.recordFailure();
        }

        @Override
        boolean failsOver(Failure failure) {
            return failure.isUnavailable() && (request.method() != Method.UPDATE || doubt == null);
        }

        void stop(Failure failure) {
            if (cancelCall != null) {
                recordDoubt(failure, true);
                cancelCall.run();
            } else if (connection != null) {
                connection.writes.leaveQueue(this);
            }
        }

        private Cache.Attempt nextAttempt() {
            expiry = Loop.earlier(System.nanoTime() + lifetime, deadline);
            return Cache.Attempt.newBuilder()
                    .addAllExpiries(connection.clocks.reachedBy(expiry))
                    .setMayHaveApplied(isRepeat || doubt != null)
                    .build();
        }

        private void onReply(Link.Reply reply) {
            cancelCall = null;
            if (isDone()) {
                return;
            }
            if (reply.failure() != null) {
                onFailure(reply.failure());
                return;
            }
            AttemptResult result = request.resultIn(reply.response());
            if (result.hasTime()) {
                connection.clocks.record(result.getTime());
            }
            switch (result.getOutcome()) {
                case ATTEMPT_OUTCOME_APPLIED, ATTEMPT_OUTCOME_UNSPECIFIED -> {
                    recordSuccess();
                    finish(new WriteResult(reply.response(), null, false));
                }
                case ATTEMPT_OUTCOME_EXPIRED -> sendAgain(result);
                default -> finish(new WriteResult(null, unknownOutcome(), true));
            }
        }

        private Failure unknownOutcome() {
            // A node without a membership gives the same answer, because it may not know the group yet.
            if (isRepeat && !connection.owners().getNode().isEmpty()) {
                return Failure.KEY_VALUE_GROUP;
            }
            return doubt == null ? Failure.TIMED_OUT : doubt;
        }

        /** A1. It stays with this connection if it can, which now knows the time of its node. */
        private void sendAgain(AttemptResult expired) {
            request = request.remainingAfter(expired);
            lifetime = Math.min(2 * lifetime, Loop.until(deadline));
            if (connection.isRetired()) {
                dispatch();
            } else {
                sendOn(connection);
            }
        }

        private void onFailure(Failure failure) {
            if (failure == Failure.NOT_STREAMED) {
                mayStream = false;
                dispatch();
                return;
            }
            if (failure.mayHaveApplied()) {
                recordDoubt(failure, failure.mayBeOnItsWay());
            }
            if (failure.isUnavailable() && failure.reason().isEmpty()) {
                // The retry must not pick this connection, although its stream may not have failed yet.
                connection.retire();
            }
            retry(connection, failure);
        }

        private void recordDoubt(Failure failure, boolean mayBeOnItsWay) {
            doubt = failure;
            if (mayBeOnItsWay) {
                unanswered = Loop.later(unanswered, expiry);
            }
        }
    }
}
