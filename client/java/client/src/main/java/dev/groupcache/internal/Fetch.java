// Gets some keys of a read from one node, or from another if that fails.
package dev.groupcache.internal;

import java.util.ArrayList;
import java.util.List;

final class Fetch extends RoutedCall {
    private final Read read;
    private final Route route;
    private final DirectLoads directLoads;
    // The keys that have no outcome yet. They fit into one call.
    private List<Integer> indexes;
    // Both are null between tries.
    private Connection connection;
    private StreamCall call;

    private Fetch(Pool pool, DirectLoads directLoads, Read read, List<Integer> indexes, Route route) {
        super(pool, read, route);
        this.directLoads = directLoads;
        this.read = read;
        this.indexes = indexes;
        this.route = route;
    }

    static void start(Pool pool, DirectLoads directLoads, Read read, List<Integer> indexes, Route route) {
        Fetch fetch = new Fetch(pool, directLoads, read, indexes, route);
        read.result().thenRun(fetch::withdraw);
        fetch.dispatch();
    }

    @Override
    void sendOn(Connection picked) {
        if (pool.outage.shouldFallBack(read)) {
            giveUp(Failure.NO_NODE_RESPONDS);
        } else if (!picked.throttle.allows(read.query)) {
            giveUp(Throttle.THROTTLED);
        } else {
            connection = picked;
            call = new StreamCall(read, indexes, this::onOutcomes);
            picked.session.start(call);
            if (read.query.hasFallback()) {
                pool.outage.watch();
            }
        }
    }

    @Override
    void giveUp(Failure failure) {
        if (read.loader != null && read.query.hasFallback() && failure.meansNoNodeCanServe()) {
            read.outage = "the cache at " + pool.addresses + " is unavailable: " + failure.message();
            directLoads.load(read, indexes);
            return;
        }
        for (int index : indexes) {
            read.deliver(index, Outcome.failed(failure));
        }
    }

    @Override
    boolean isWorthWaitingForConnection() {
        if (!read.query.hasFallback()) {
            return pool.isWorthWaiting(false);
        }
        // The getter needs some of the time.
        boolean hasTime = Loop.until(read.deadline) > read.query.timeout() / 2;
        return hasTime && pool.isWorthWaiting(true) && !pool.outage.shouldFallBack(read);
    }

    /** Reads that others depend on wait in the client while the node's queue of misses is full. */
    @Override
    boolean backsOff(Failure failure) {
        return failure.is(Failure.NO_ROOM) && (read.loader != null || read.query.depth() > 0);
    }

    @Override
    boolean failsOver(Failure failure) {
        return failure.isUnavailable() && failure != Failure.NO_NODE_RESPONDS;
    }

    private void withdraw() {
        if (call != null) {
            connection.session.withdraw(call);
        }
    }

    private void onOutcomes(List<Outcome> outcomes) {
        Connection answering = connection;
        connection = null;
        call = null;
        recordLoad(answering.throttle, outcomes);
        List<Integer> remaining = new ArrayList<>();
        List<Integer> overflow = new ArrayList<>();
        Failure retried = null;
        for (int position = 0; position < indexes.size(); position++) {
            int index = indexes.get(position);
            Failure failure = outcomes.get(position).failure();
            if (!read.needs(index)) {
                continue;
            }
            if (failure != null && failure.is("TOO_LARGE") && indexes.size() > 1) {
                overflow.add(index);
            } else if (failure != null && (failure.meansNoNodeCanServe() || backsOff(failure))) {
                remaining.add(index);
                retried = failure;
            } else {
                read.deliver(index, outcomes.get(position));
            }
        }
        fetchOverflow(overflow);
        indexes = remaining;
        if (retried == null) {
            recordSuccess();
        } else {
            retry(answering, retried);
        }
    }

    /** These values did not fit into the response. The first alone may exceed the limit, which a Get does not have. */
    private void fetchOverflow(List<Integer> overflow) {
        if (!overflow.isEmpty()) {
            start(pool, directLoads, read, overflow.subList(0, 1), route);
        }
        if (overflow.size() > 1) {
            start(pool, directLoads, read, overflow.subList(1, overflow.size()), route);
        }
    }

    private void recordLoad(Throttle throttle, List<Outcome> outcomes) {
        for (Outcome outcome : outcomes) {
            if (outcome.failure() != null && outcome.failure().is(Failure.BUSY)) {
                throttle.recordRefused(read.query);
                return;
            }
        }
        throttle.recordAccepted(read.query);
    }
}
