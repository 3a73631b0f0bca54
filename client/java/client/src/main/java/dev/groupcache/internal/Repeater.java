// Repeats failed removals one at a time, and once more when the client closes.
package dev.groupcache.internal;

import io.grpc.Status.Code;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

final class Repeater {
    private static final long MIN_BACKOFF = Loop.millis(100);
    private static final long MAX_BACKOFF = Loop.millis(2000);
    // How long a closing client waits for a connection. It tries each address at least once a second.
    private static final long LAST_RECONNECT = 2 * Endpoint.MAX_BACKOFF;

    private final Pool pool;
    private final Loop loop;
    private final AbandonedWrites abandoned;
    private final PendingRemovals pending;
    private final long timeout;
    private final CompletableFuture<Void> finished = new CompletableFuture<>();
    private State state = State.IDLE;
    private long backoff = MIN_BACKOFF;
    private Future<?> backoffTimer;
    private boolean isClosing;
    private long closingSince;
    private int lastAttemptsLeft;

    private enum State {
        IDLE,
        BACKING_OFF,
        /** A repeat is in flight, or waits for a connection. */
        BUSY
    }

    Repeater(Pool pool, AbandonedWrites abandoned, PendingRemovals pending, long timeout) {
        this.pool = pool;
        this.loop = pool.shared.loop;
        this.abandoned = abandoned;
        this.pending = pending;
        this.timeout = timeout;
    }

    /** Any thread may call this. */
    void keep(List<WriteRequest> requests) {
        for (WriteRequest request : requests) {
            for (Removal removal : Removal.of(request)) {
                pending.add(removal, request.sourceVersion());
            }
        }
        loop.post(() -> {
            if (state == State.IDLE) {
                backOff();
            }
        });
    }

    /** Tries each removal once more. The future completes within the timeout. */
    CompletableFuture<Void> finish() {
        isClosing = true;
        closingSince = System.nanoTime();
        lastAttemptsLeft = pending.size();
        if (state != State.BUSY) {
            Loop.cancel(backoffTimer);
            sendNext();
        }
        return finished;
    }

    private void backOff() {
        state = State.BACKING_OFF;
        backoffTimer = loop.after(Endpoint.jitter(backoff), this::sendNext);
        backoff = Math.min(2 * backoff, MAX_BACKOFF);
    }

    private void sendNext() {
        state = State.BUSY;
        if (isClosing && !hasLastAttempt()) {
            finished.complete(null);
        } else if (pending.size() == 0) {
            state = State.IDLE;
            backoff = MIN_BACKOFF;
        } else if (pool.table().hasMember()) {
            send(pending.next());
        } else {
            backoff = MIN_BACKOFF;
            pool.await(this::sendNext);
        }
    }

    private boolean hasLastAttempt() {
        long limit = pool.table().hasMember() ? timeout : Math.min(timeout, LAST_RECONNECT);
        return lastAttemptsLeft > 0 && pending.size() > 0 && Loop.since(closingSince) < limit;
    }

    private void send(PendingRemovals.Entry entry) {
        long timeLeft = timeout;
        if (isClosing) {
            lastAttemptsLeft--;
            timeLeft -= Loop.since(closingSince);
        }
        Write write = Write.repeat(pool, abandoned, entry.removal().repeat(entry.sourceVersion()), timeLeft);
        Future<?> timer = loop.after(timeLeft, () -> write.interrupt(Failure.TIMED_OUT));
        // Not at once: a write can fail while it starts, and many of those would overflow the stack.
        write.result()
                .thenAccept(result -> loop.post(() -> {
                    Loop.cancel(timer);
                    onResult(entry, result.failure());
                }));
        write.start();
    }

    private void onResult(PendingRemovals.Entry entry, Failure failure) {
        if (failure == null || failure.code() == Code.INVALID_ARGUMENT) {
            // The latter means a key-value group, or a name that no entry can have. Nothing is lost then.
            pending.remove(entry);
        } else if (isFinal(failure)) {
            pending.removeRefused(entry, failure);
        } else if (!isClosing) {
            backOff();
            return;
        }
        backoff = MIN_BACKOFF;
        sendNext();
    }

    /** A token that is being replaced, or one address that is no node, must not cost the whole list. */
    private static boolean isFinal(Failure failure) {
        return failure.isPermanent()
                && failure.code() != Code.UNAUTHENTICATED
                && failure.stage() != Failure.Stage.UNSENT;
    }
}
