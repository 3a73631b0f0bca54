// Detects that all nodes hang, early enough for reads to use their fallback.
package dev.groupcache.internal;

import java.util.List;
import java.util.function.Supplier;

/**
 * It measures for how long no node has responded, not even to a probe. So neither a slow load nor one busy node sends
 * callers to the source. It runs only while reads with a fallback wait.
 */
final class OutageDetector {
    private static final long INTERVAL = Loop.millis(50);
    // A CPU quota stops a healthy node for up to 100 ms.
    private static final long MIN_OUTAGE = Loop.millis(200);
    private static final long MAX_OUTAGE = Loop.millis(1000);

    private final Shared shared;
    private final Supplier<List<Connection>> connections;
    private boolean isRunning;
    private long responsesBefore;
    // It counts intervals, not time, so that a pause of this process is not blamed on the nodes.
    private int silentIntervals;

    OutageDetector(Shared shared, Supplier<List<Connection>> connections) {
        this.shared = shared;
        this.connections = connections;
    }

    /** A read with a fallback was sent. */
    void watch() {
        if (!isRunning) {
            isRunning = true;
            resetIfResponded();
            shared.loop.after(INTERVAL, this::tick);
        }
    }

    /** Whether the outage has lasted for as long as a read has left. */
    boolean shouldFallBack(Read read) {
        long outage = silentIntervals * INTERVAL;
        return read.query.hasFallback()
                && shared.responses == responsesBefore
                && outage >= MIN_OUTAGE
                && outage >= Math.min(Loop.until(read.deadline), MAX_OUTAGE);
    }

    private void tick() {
        isRunning = check(connections.get());
        if (isRunning) {
            shared.loop.after(INTERVAL, this::tick);
        }
    }

    /** Ends an interval, and returns whether another is needed. */
    private boolean check(List<Connection> all) {
        List<Connection> awaited = all.stream()
                .filter(connection -> connection.session.hasCalls(read -> read.query.hasFallback()))
                .toList();
        if (resetIfResponded()) {
            return !awaited.isEmpty();
        }
        if (all.isEmpty() || (awaited.isEmpty() && silentIntervals == 0)) {
            return false;
        }
        silentIntervals++;
        if (silentIntervals == 1) {
            // Usually a load is slow, and one probe shows that.
            awaited.get(0).probe();
        } else if (silentIntervals == 2) {
            all.forEach(Connection::probe);
        }
        for (Connection connection : awaited) {
            connection.session.failCalls(this::shouldFallBack, Failure.NO_NODE_RESPONDS);
        }
        return true;
    }

    private boolean resetIfResponded() {
        if (shared.responses == responsesBefore) {
            return false;
        }
        responsesBefore = shared.responses;
        silentIntervals = 0;
        return true;
    }
}
