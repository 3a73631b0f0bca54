// One caller's attempt to load one key.
package dev.groupcache.internal;

import dev.groupcache.internal.near.Moment;
import groupcache.v1.Session.GetterResult;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;

/** Any thread may end it, and only the first end counts. */
public final class Attempt {
    private final Read read;
    private final int index;
    private final OptionalLong maxViewAgeMillis;
    private final Receiver receiver;
    private final Moment requested = Moment.now();
    private final AtomicBoolean ended = new AtomicBoolean();

    /** Whether a result from a view of the source may be shared. */
    public enum ViewCheck {
        ACCEPTED,
        TOO_OLD,
        UNSUPPORTED
    }

    /** Who has asked for the load. It is called on the I/O thread. */
    interface Receiver {
        void share(GetterResult result);

        void decline();

        /** Any thread may call this. */
        boolean isDirect();
    }

    Attempt(Read read, int index, OptionalLong maxViewAgeMillis, Receiver receiver) {
        this.read = read;
        this.index = index;
        this.maxViewAgeMillis = maxViewAgeMillis;
        this.receiver = receiver;
    }

    public String key() {
        return read.keys.get(index);
    }

    public int depth() {
        return read.query.depth();
    }

    public boolean isDirect() {
        return receiver.isDirect();
    }

    /** Null unless it is direct because no node can serve its read. */
    public String outage() {
        return isDirect() ? read.outage : null;
    }

    /** What its read gets for the key. */
    public CompletableFuture<Outcome> outcome() {
        return read.result().thenApply(outcomes -> outcomes.get(index));
    }

    public boolean hasEnded() {
        return ended.get();
    }

    /** The rule is that of {@code LoadAttempt.max_view_age_ms} in session.proto. */
    public ViewCheck check(Moment viewBegan) {
        if (viewBegan.nanos() - requested.nanos() > 0) {
            return ViewCheck.ACCEPTED;
        }
        if (maxViewAgeMillis.isEmpty()) {
            return ViewCheck.UNSUPPORTED;
        }
        boolean isCovered = Long.compareUnsigned(requested.millisSince(viewBegan), maxViewAgeMillis.getAsLong()) <= 0;
        return isCovered ? ViewCheck.ACCEPTED : ViewCheck.TOO_OLD;
    }

    /** Gives the result to all waiting callers. Returns false if the attempt had ended. */
    public boolean share(GetterResult result) {
        return ended.compareAndSet(false, true) && read.loop.post(() -> forward(result));
    }

    /** Declines, and gives the result only to this attempt's own read. */
    public void keep(GetterResult result) {
        endPrivately(Outcome.of(result, Outcome.Origin.PRIVATE));
    }

    /** Declines, and fails this attempt's own read. */
    public void decline(Failure failure) {
        endPrivately(Outcome.failed(failure));
    }

    /** The receiver no longer needs a result. */
    void expire() {
        ended.set(true);
    }

    private void forward(GetterResult result) {
        // The getter may have used resources of its caller. Their end must not fail the other callers.
        if (result.hasFailure() && read.wasInterrupted()) {
            receiver.decline();
        } else {
            receiver.share(result);
        }
    }

    private void endPrivately(Outcome outcome) {
        if (ended.compareAndSet(false, true)) {
            read.loop.post(() -> {
                read.deliver(index, outcome);
                receiver.decline();
            });
        }
    }
}
