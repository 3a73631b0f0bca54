// One connection to a node: its lifetime, its failure detector and its calls beside the Session stream.
package dev.groupcache.internal;

import com.google.protobuf.MessageLite;
import groupcache.v1.Cache.NoArguments;
import groupcache.v1.Cache.Owners;
import groupcache.v1.Cache.StreamRequest;
import groupcache.v1.Session.SessionResponse;
import java.io.IOException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.function.Consumer;

/** It accepts calls until it is retired, and closes when the last of them has ended. */
final class Connection implements Link.Listener {
    // Proxies allow 128 requests per connection.
    private static final int MAX_WRITES = 90;
    private static final int MAX_UNARY_READS = 16;

    // A node that sends nothing is probed every second, and after 3 s its connection is closed. That leaves a read time
    // for its retry. gRPC's own keepalive cannot be set below 10 s.
    private static final long MONITOR_INTERVAL = Loop.millis(500);
    private static final int INTERVALS_PER_PROBE = 2;
    private static final int MAX_SILENT_INTERVALS = 6;
    // How long a closing connection waits for the node to read the release of its lease.
    private static final long FLUSH_TIMEOUT = Loop.millis(1000);

    final Session session;
    final Throttle throttle = new Throttle();
    final NodeClocks clocks = new NodeClocks();
    final Slots writes = new Slots(MAX_WRITES);
    final Slots unaryReads = new Slots(MAX_UNARY_READS);
    final CompletableFuture<Void> closed = new CompletableFuture<>();
    final long opened = System.nanoTime();

    private final Shared shared;
    private final Address address;
    private final Observer observer;
    private final String token;
    private final Link link;
    private final WriteStreams writeStreams;
    private State state = State.CONNECTING;
    private Owners owners;
    private boolean hasStreamEnded;
    private boolean isUnresponsive;
    // It stays open during the first attempt to replace it, so that its lease can move.
    private boolean isHeld = true;
    private boolean hasResponded;
    private int silentIntervals;
    private Future<?> timer;

    private enum State {
        CONNECTING,
        OPEN,
        RETIRED,
        CLOSING,
        CLOSED
    }

    /** Gets either {@code onFailed}, or {@code onConnected} and later {@code onRetired}. */
    interface Observer {
        void onFailed(Failure failure);

        void onConnected(Connection connection);

        void onOwnersChanged();

        void onRetired(Connection connection);
    }

    Connection(Shared shared, Address address, Observer observer) throws IOException {
        this.shared = shared;
        this.address = address;
        this.observer = observer;
        this.token = shared.tokens.current();
        this.link = shared.dialer.dial(shared.loop, address, token);
        this.session = new Session(shared, link, this::afterSending);
        this.writeStreams = new WriteStreams(shared, link);
        link.open(this);
        timer = shared.loop.after(MONITOR_INTERVAL, this::monitor);
    }

    Owners owners() {
        return owners;
    }

    boolean isRetired() {
        return state != State.OPEN;
    }

    boolean isUnresponsive() {
        return isUnresponsive;
    }

    /** Makes a unary call that has one of these slots, and returns what cancels it. */
    Runnable call(Slots slots, Method method, MessageLite request, long deadline, Consumer<Link.Reply> callback) {
        return link.call(method, request, Loop.until(deadline), reply -> {
            callback.accept(reply);
            slots.release();
            closeIfDrained();
        });
    }

    /** Returns null if a write has to be a unary call. */
    WriteStream writeStream() {
        return owners.getStreamsWrites() ? writeStreams.pick() : null;
    }

    void call(WriteStream stream, StreamRequest.Builder request, long deadline, Consumer<Link.Reply> callback) {
        stream.call(request, deadline, reply -> {
            callback.accept(reply);
            closeIfDrained();
        });
    }

    void probe() {
        if (session.probe()) {
            return;
        }
        link.call(Method.HEALTH, NoArguments.getDefaultInstance(), MAX_SILENT_INTERVALS * MONITOR_INTERVAL, reply -> {
            // Any response will do, also an error from a proxy.
            if (reply.failure() == null || !reply.failure().mayBeOnItsWay()) {
                recordResponse();
            }
        });
    }

    /** Removes the connection from the routing table, and lets its calls finish. */
    void retire() {
        if (state != State.OPEN) {
            return;
        }
        state = State.RETIRED;
        observer.onRetired(this);
        writeStreams.drain();
        writes.rejectWaiting();
        unaryReads.rejectWaiting();
    }

    /** Lets it close once it is retired and idle. */
    void letGo() {
        isHeld = false;
        closeIfDrained();
    }

    /** Fails the remaining reads, and lets the node read the results of getters and the release of the lease. */
    void close() {
        retire();
        if (state == State.CLOSING || state == State.CLOSED) {
            return;
        }
        if (hasStreamEnded || state == State.CONNECTING) {
            disconnect();
            return;
        }
        state = State.CLOSING;
        session.close(Failure.CLOSED);
        Loop.cancel(timer);
        timer = shared.loop.after(FLUSH_TIMEOUT, this::disconnect);
    }

    @Override
    public void onResponse(SessionResponse response) {
        if (hasStreamEnded || state == State.CLOSED) {
            return;
        }
        recordResponse();
        if (response.hasOwners()) {
            setOwners(response.getOwners());
        }
        if (response.getClosing()) {
            retire();
        }
        session.handle(response);
        closeIfDrained();
    }

    @Override
    public void onReady() {
        session.wake();
    }

    @Override
    public void onGoAway() {
        retire();
    }

    @Override
    public void onEnd(Failure failure, boolean wasReset) {
        if (hasStreamEnded) {
            return;
        }
        hasStreamEnded = true;
        if (state == State.CONNECTING) {
            disconnect();
            observer.onFailed(failure);
            return;
        }
        // First, so that the retries go elsewhere.
        retire();
        boolean wasCut = failure.isUnavailable() && !isUnresponsive;
        session.end(wasCut ? failure.at(Failure.Stage.CUT) : failure, wasReset);
        if (state == State.CLOSING) {
            disconnect();
        }
        closeIfDrained();
    }

    private void setOwners(Owners reported) {
        owners = reported;
        if (reported.hasTime()) {
            clocks.record(reported.getTime());
        }
        if (state == State.CONNECTING) {
            state = State.OPEN;
            observer.onConnected(this);
        } else {
            observer.onOwnersChanged();
        }
    }

    private void recordResponse() {
        hasResponded = true;
        shared.responses++;
    }

    /** It counts intervals, not time, so that a pause of this process is not blamed on the node. */
    private void monitor() {
        timer = shared.loop.after(MONITOR_INTERVAL, this::monitor);
        // A stream keeps the token with which it was opened.
        if (!shared.tokens.current().equals(token)) {
            retire();
        }
        silentIntervals = hasResponded ? 0 : silentIntervals + 1;
        hasResponded = false;
        if (silentIntervals == MAX_SILENT_INTERVALS) {
            isUnresponsive = true;
            onEnd(Failure.unreachable(address.toString(), "the node does not respond"), false);
            disconnect();
        } else if (silentIntervals > 0 && silentIntervals % INTERVALS_PER_PROBE == 0 && owners != null) {
            probe();
        }
    }

    private void afterSending() {
        if (shared.bodyLimit.isNear(session.sentBytes())) {
            retire();
        }
        closeIfDrained();
    }

    private void closeIfDrained() {
        if (state == State.RETIRED && !isHeld && isIdle()) {
            close();
        }
    }

    private boolean isIdle() {
        return (hasStreamEnded || session.isIdle()) && writeStreams.isIdle() && writes.isIdle() && unaryReads.isIdle();
    }

    private void disconnect() {
        state = State.CLOSED;
        Loop.cancel(timer);
        link.close();
        closed.complete(null);
    }
}
