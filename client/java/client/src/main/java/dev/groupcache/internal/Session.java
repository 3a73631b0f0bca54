// Multiplexes the reads of one connection over its stream.
package dev.groupcache.internal;

import dev.groupcache.internal.near.Moment;
import groupcache.v1.Cache.BatchAnswer;
import groupcache.v1.Cache.BatchCall;
import groupcache.v1.Cache.Keys;
import groupcache.v1.Lending.LeaseRequest;
import groupcache.v1.Lending.Loan;
import groupcache.v1.Session.GetterRequest;
import groupcache.v1.Session.SessionCalls;
import groupcache.v1.Session.SessionRequest;
import groupcache.v1.Session.SessionResponse;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Predicate;

/** It sends what has accumulated whenever the I/O thread has run its earlier tasks, so a lone call is not delayed. */
final class Session {
    // The calls of a message are full at this size. A node that is short of memory rejects those above 4 KiB.
    private static final int FULL_BYTES = 3 << 10;
    private static final int MAX_CANCELED_PER_MESSAGE = 1024;
    // The ids of calls start at 1.
    private static final long PROBE_ID = 0;

    final StreamLease lease;

    private final Shared shared;
    private final Link link;
    private final Runnable afterSending;
    private final StreamLoads loads;
    // All calls, and those of them that have not been sent.
    private final Map<Long, StreamCall> pending = new HashMap<>();
    private final Deque<StreamCall> queue = new ArrayDeque<>();
    private final Deque<Long> canceled = new ArrayDeque<>();
    private State state = State.OPEN;
    private boolean isSendDue;
    private long lastId;
    private long sentBytes;
    // A probe is a GetMany of no keys, in the group of the last call.
    private String probeGroup;
    private boolean isProbeDue;

    private enum State {
        OPEN,
        /** The client's side ends after what is queued. */
        CLOSING,
        ENDED
    }

    Session(Shared shared, Link link, Runnable afterSending) {
        this.shared = shared;
        this.link = link;
        this.afterSending = afterSending;
        this.lease = new StreamLease(shared.loop, this::wake);
        this.loads = new StreamLoads(shared.loop, shared.bodyLimit, this::wake);
    }

    void start(StreamCall call) {
        lastId++;
        call.id = lastId;
        pending.put(call.id, call);
        queue.add(call);
        wake();
    }

    /** Forgets a call, unless it has ended. Its getter continues. */
    void withdraw(StreamCall call) {
        if (pending.remove(call.id) == null) {
            return;
        }
        if (call.sent != null) {
            canceled.add(call.id);
        }
        wake();
    }

    boolean hasCalls(Predicate<Read> filter) {
        return pending.values().stream().anyMatch(call -> filter.test(call.read));
    }

    void failCalls(Predicate<Read> filter, Failure failure) {
        for (StreamCall call : List.copyOf(pending.values())) {
            // An earlier failure may have ended this call's read.
            if (pending.containsKey(call.id) && filter.test(call.read)) {
                withdraw(call);
                call.fail(failure);
            }
        }
    }

    boolean isIdle() {
        return pending.isEmpty() && loads.isIdle();
    }

    long sentBytes() {
        return sentBytes;
    }

    /** Asks for a response on the stream, if it can. A proxy might send a separate request to another node. */
    boolean probe() {
        if (state != State.OPEN) {
            return false;
        }
        if (lease.probe()) {
            return true;
        }
        isProbeDue = probeGroup != null;
        wake();
        return isProbeDue;
    }

    /** The order is that of session.proto, and of rule C3. */
    void handle(SessionResponse response) {
        if (response.hasLease()) {
            lease.handle(response.getLease());
            for (Loan loan : response.getLease().getLoansList()) {
                StreamCall call = pending.get(loan.getCallId());
                if (call != null) {
                    call.addLoan(loan);
                }
            }
        }
        for (GetterRequest request : response.getLoadsList()) {
            loads.start(request, pending.get(request.getCallId()));
        }
        response.getCanceledAttemptsList().forEach(loads::cancel);
        response.getReadyAttemptsList().forEach(loads::sendAnnounced);
        for (BatchAnswer answer : response.getAnswersList()) {
            handle(answer);
        }
    }

    /** Releases the lease, and ends the client's side after the results that are queued. */
    void close(Failure failure) {
        if (state == State.OPEN) {
            state = State.CLOSING;
            lease.release();
            loads.cancelAll();
            failCalls(read -> true, failure);
            wake();
        }
    }

    /** The stream has ended. Its lease can still be resumed. */
    void end(Failure failure, boolean wasReset) {
        if (wasReset) {
            int largest = pending.values().stream()
                    .mapToInt(StreamCall::largestLoadedBytes)
                    .max()
                    .orElse(0);
            shared.bodyLimit.recordReset(sentBytes, largest);
        }
        state = State.ENDED;
        lease.detach();
        loads.cancelAll();
        failCalls(read -> true, failure);
    }

    void wake() {
        if (!isSendDue) {
            isSendDue = true;
            shared.loop.post(this::send);
        }
    }

    private void handle(BatchAnswer answer) {
        if (answer.getId() == PROBE_ID) {
            if (answer.hasFailure() && !answer.getFailure().getReason().equals(Failure.BUSY)) {
                // Repeating a refused probe would count as refused access at the node.
                probeGroup = null;
                isProbeDue = false;
            }
            return;
        }
        StreamCall call = pending.get(answer.getId());
        if (call != null && call.add(answer)) {
            pending.remove(call.id);
            call.finish(lease.copies());
        }
    }

    private void send() {
        isSendDue = false;
        if (state == State.ENDED) {
            return;
        }
        Moment now = Moment.now();
        SessionRequest.Builder request = SessionRequest.newBuilder();
        boolean borrows = false;
        // Only calls and results wait for a full stream: writes wait for the acknowledgements (C4).
        if (link.isReady()) {
            loads.fill(request, FULL_BYTES);
            borrows = fillCalls(request, now);
        }
        fillControl(request, lease.take(now, borrows));
        SessionRequest message = request.build();
        if (message.getSerializedSize() > 0) {
            sentBytes += Link.FRAMING_BYTES + message.getSerializedSize();
            link.send(message);
        }
        if (!canceled.isEmpty() || ((!queue.isEmpty() || loads.hasResults()) && link.isReady())) {
            wake();
        } else if (state == State.CLOSING && !loads.hasResults()) {
            state = State.ENDED;
            link.halfClose();
        }
        afterSending.run();
    }

    private void fillControl(SessionRequest.Builder request, LeaseRequest leaseRequest) {
        if (leaseRequest != null) {
            request.setLease(leaseRequest);
        }
        while (!canceled.isEmpty() && request.getCanceledCount() < MAX_CANCELED_PER_MESSAGE) {
            request.addCanceled(canceled.remove());
        }
        if (isProbeDue) {
            isProbeDue = false;
            BatchCall.Builder probe = BatchCall.newBuilder().setId(PROBE_ID).setKeys(Keys.getDefaultInstance());
            request.addGroups(SessionCalls.newBuilder().setGroup(probeGroup).addCalls(probe));
        }
    }

    /** Returns whether any of the calls asks for a loan. */
    private boolean fillCalls(SessionRequest.Builder request, Moment now) {
        List<SessionCalls.Builder> groups = new ArrayList<>();
        int bytes = 0;
        while (!queue.isEmpty() && bytes < FULL_BYTES) {
            StreamCall call = queue.remove();
            if (!pending.containsKey(call.id)) {
                continue;
            }
            SessionCalls.Builder group = groupFor(call, groups);
            BatchCall encoded = call.encode(now);
            bytes += encoded.getSerializedSize()
                    + (group.getCallsCount() == 0 ? group.getGroup().length() : 0);
            group.addCalls(encoded);
            probeGroup = call.read.query.group();
        }
        boolean borrows = false;
        for (SessionCalls.Builder group : groups) {
            borrows |= group.getBorrow();
            request.addGroups(group);
        }
        if (!groups.isEmpty()) {
            shared.batches.increment();
        }
        return borrows;
    }

    private static SessionCalls.Builder groupFor(StreamCall call, List<SessionCalls.Builder> groups) {
        Query query = call.read.query;
        boolean hasGetter = query.mode() == Query.Mode.LOAD || query.mode() == Query.Mode.OFFER;
        boolean uncounted = query.mode() == Query.Mode.PEEK || query.mode() == Query.Mode.OFFER;
        for (SessionCalls.Builder group : groups) {
            if (group.getGroup().equals(query.group())
                    && group.getHasGetter() == hasGetter
                    && group.getUncounted() == uncounted
                    && group.getBorrow() == call.borrows
                    && group.getDepth() == query.depth()) {
                return group;
            }
        }
        SessionCalls.Builder group = SessionCalls.newBuilder()
                .setGroup(query.group())
                .setHasGetter(hasGetter)
                .setFinishesGetter(hasGetter)
                .setUncounted(uncounted)
                .setBorrow(call.borrows)
                .setDepth(query.depth());
        groups.add(group);
        return group;
    }
}
