// Decides whether, when and where a call is sent, and sent again.
package dev.groupcache.internal;

/** It fails over to another node at most once. */
abstract class RoutedCall {
    // A proxy that limits the bytes of a stream can cut several in a row.
    private static final int MAX_CUT_RETRIES = 4;
    private static final long MAX_RETRY_DELAY = Loop.millis(500);

    final Pool pool;

    private final Operation<?> operation;
    private final Route route;
    private Connection failed;
    private int cuts;
    private long delay = Endpoint.MIN_BACKOFF;

    RoutedCall(Pool pool, Operation<?> operation, Route route) {
        this.pool = pool;
        this.operation = operation;
        this.route = route;
    }

    abstract void sendOn(Connection connection);

    abstract void giveUp(Failure failure);

    abstract boolean isWorthWaitingForConnection();

    /** Whether the same node is tried again, after a delay. */
    abstract boolean backsOff(Failure failure);

    abstract boolean failsOver(Failure failure);

    final void dispatch() {
        if (operation.isDone()) {
            return;
        }
        Connection connection = pool.table().pick(route, failed);
        if (connection != null) {
            sendOn(connection);
        } else if (isWorthWaitingForConnection()) {
            pool.await(this::dispatch);
        } else {
            giveUp(pool.unavailable());
        }
    }

    final void recordSuccess() {
        pool.shared.failovers.recordSuccess();
        pool.shared.busyRetries.recordSuccess();
    }

    /** Sends the call again, or gives up. */
    final void retry(Connection connection, Failure failure) {
        if (failure == Failure.RETIRED) {
            dispatch();
        } else if (failure.stage() == Failure.Stage.CUT && cuts < MAX_CUT_RETRIES) {
            cuts++;
            pool.shared.retries.increment();
            dispatch();
        } else if (Loop.until(operation.deadline) > delay && backsOff(failure)) {
            pool.shared.retries.increment();
            pool.shared.loop.after(Endpoint.jitter(delay), this::dispatch);
            delay = Math.min(2 * delay, MAX_RETRY_DELAY);
        } else {
            failOver(connection, failure);
        }
    }

    private void failOver(Connection connection, Failure failure) {
        boolean isOnlyConnection = pool.table().connections.size() == 1;
        if (failure.is(Failure.NOT_READY) && isOnlyConnection && Loop.since(connection.opened) > Endpoint.MAX_BACKOFF) {
            // Behind a load balancer, only a new connection leads to another node.
            connection.retire();
        }
        boolean isAllowed = failed == null && failure.stage() != Failure.Stage.CUT && failsOver(failure);
        // The calls of a lost connection fail together, which says nothing about the other nodes.
        if (isAllowed && (connection.isRetired() || pool.shared.failovers.recordFailure())) {
            failed = connection;
            pool.shared.retries.increment();
            dispatch();
        } else {
            giveUp(failure);
        }
    }
}
