// The lease on a stream: heartbeats, acknowledgements, the release, and the move to the next stream.
package dev.groupcache.internal;

import com.google.protobuf.ByteString;
import dev.groupcache.internal.near.Lease;
import dev.groupcache.internal.near.Moment;
import groupcache.v1.Lending.Invalidation;
import groupcache.v1.Lending.LeaseRequest;
import groupcache.v1.Lending.LeaseResponse;
import groupcache.v1.Lending.Renewal;
import groupcache.v1.Lending.Resume;
import java.util.concurrent.Future;

/** C1 to C13 are the rules in lending.proto. */
final class StreamLease {
    // A lease is renewed for this long after its last use (C10).
    private static final long IDLE_TIMEOUT = Loop.millis(3000);

    private final Loop loop;
    private final Runnable wakeSender;
    private State state = State.IDLE;
    // Whether the stream's first LeaseRequest has been sent, and its first LeaseResponse handled.
    private boolean requested;
    private boolean answered;
    private Moment heartbeatSent;
    private long lastUsed = System.nanoTime();
    private Future<?> timer;
    // The last invalidation, if it has been handled but not acknowledged.
    private long unacknowledged;
    // Null until a node has named the lease.
    private Named lease;

    private enum State {
        /** No heartbeat is sent until a call asks for a loan. */
        IDLE,
        HEARTBEAT_DUE,
        HEARTBEAT_SENT,
        HEARTBEAT_SCHEDULED,
        RELEASE_DUE,
        /** The stream no longer carries the lease. */
        DETACHED
    }

    /** The part of a lease that outlasts a stream. */
    private static final class Named {
        private final ByteString id;
        private final Lease copies = new Lease();
        private long resumes;

        Named(ByteString id) {
            this.id = id;
        }
    }

    StreamLease(Loop loop, Runnable wakeSender) {
        this.loop = loop;
        this.wakeSender = wakeSender;
    }

    /** Where this stream's answers may be stored, or null. */
    Lease copies() {
        return answered && lease != null && !hasEnded() ? lease.copies : null;
    }

    /** Returns what is to be sent after now, or null. {@code borrows} says that the message asks for a loan. */
    LeaseRequest take(Moment now, boolean borrows) {
        if (borrows) {
            lastUsed = now.nanos();
            if (state == State.IDLE) {
                state = State.HEARTBEAT_DUE;
            }
        }
        if (unacknowledged == 0 && state != State.HEARTBEAT_DUE && state != State.RELEASE_DUE) {
            return null;
        }
        LeaseRequest.Builder request =
                LeaseRequest.newBuilder().setAcknowledged(unacknowledged).setResumable(!requested);
        if (!requested && lease != null) {
            lease.resumes++;
            request.setResume(Resume.newBuilder().setLeaseId(lease.id).setAttempt(lease.resumes));
        }
        if (lease != null && (state == State.HEARTBEAT_DUE || state == State.RELEASE_DUE)) {
            request.addAllNearHits(lease.copies.takeHits());
        }
        requested = true;
        unacknowledged = 0;
        if (state == State.HEARTBEAT_DUE) {
            request.setHeartbeat(true);
            state = State.HEARTBEAT_SENT;
            heartbeatSent = now;
        } else if (state == State.RELEASE_DUE) {
            request.setRelease(true);
            state = State.DETACHED;
            lease = null;
        }
        return request.build();
    }

    /** Applies invalidations before the renewal (C3), and has them acknowledged (C4). */
    void handle(LeaseResponse response) {
        if (hasEnded()) {
            return;
        }
        if (!answered) {
            answered = true;
            adopt(response.getLeaseId());
        }
        for (Invalidation invalidation : response.getInvalidationsList()) {
            if (lease != null) {
                lease.copies.invalidate(invalidation);
            }
            unacknowledged = invalidation.getSequence();
            wakeSender.run();
        }
        if (response.hasRenewal() && state == State.HEARTBEAT_SENT) {
            Renewal renewal = response.getRenewal();
            if (lease != null) {
                lease.copies.renew(heartbeatSent, Integer.toUnsignedLong(renewal.getLeaseMs()));
            }
            state = State.HEARTBEAT_SCHEDULED;
            long interval = Loop.millis(Integer.toUnsignedLong(renewal.getNextHeartbeatMs()));
            timer = loop.after(interval - Loop.since(heartbeatSent.nanos()), this::renewIfUsed);
        }
    }

    /** Returns whether a heartbeat will show that the node is alive. */
    boolean probe() {
        if (state == State.HEARTBEAT_SCHEDULED) {
            sendHeartbeat();
        }
        return state == State.HEARTBEAT_DUE || state == State.HEARTBEAT_SENT;
    }

    /** Takes over the lease of the stream that this one replaces (C11). No call may have used this stream yet. */
    void resume(StreamLease previous) {
        if (previous.lease == null || previous.state == State.RELEASE_DUE) {
            return;
        }
        // The Resume may reach another node, which releases the lease. No copy may be served from then on.
        previous.detach();
        lease = previous.lease;
        lastUsed = previous.lastUsed;
        previous.lease = null;
        sendHeartbeat();
    }

    /** Takes the lease off this stream, and suspends its copies until another stream resumes it. */
    void detach() {
        if (hasEnded()) {
            return;
        }
        Loop.cancel(timer);
        state = State.DETACHED;
        if (lease != null) {
            lease.copies.suspend();
        }
    }

    /** Ends the lease for good, unless it has left the stream. */
    void release() {
        if (hasEnded()) {
            return;
        }
        detach();
        if (lease != null) {
            // Before the node is told (C7).
            lease.copies.release();
        }
        if (requested || lease != null) {
            state = State.RELEASE_DUE;
        }
    }

    /** Another id means another node, or one that has forgotten the lease (C12). */
    private void adopt(ByteString id) {
        if (lease != null && lease.id.equals(id)) {
            return;
        }
        if (lease != null) {
            lease.copies.release();
        }
        lease = id.isEmpty() ? null : new Named(id);
    }

    private void renewIfUsed() {
        if (lease != null && lease.copies.takeUsed()) {
            lastUsed = System.nanoTime();
        }
        if (Loop.since(lastUsed) >= IDLE_TIMEOUT) {
            state = State.IDLE;
        } else {
            sendHeartbeat();
        }
    }

    private void sendHeartbeat() {
        Loop.cancel(timer);
        state = State.HEARTBEAT_DUE;
        wakeSender.run();
    }

    private boolean hasEnded() {
        return state == State.RELEASE_DUE || state == State.DETACHED;
    }
}
