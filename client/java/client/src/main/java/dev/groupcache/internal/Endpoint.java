// Keeps one connection to an address.
package dev.groupcache.internal;

import java.io.IOException;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Consumer;

/** It replaces its connection whenever that is retired, and moves the lease to the new one. */
final class Endpoint implements Connection.Observer {
    static final long MIN_BACKOFF = Loop.millis(25);
    static final long MAX_BACKOFF = Loop.millis(1000);

    private final Shared shared;
    private final Address address;
    private final Runnable onChange;
    private final Consumer<Connection> onCreated;
    // The last connection that has worked, which has the lease.
    private Connection last;
    private Failure failure;
    private long backoff = MIN_BACKOFF;
    private Future<?> timer;
    private boolean isStopped;

    Endpoint(Shared shared, Address address, Runnable onChange, Consumer<Connection> onCreated) {
        this.shared = shared;
        this.address = address;
        this.onChange = onChange;
        this.onCreated = onCreated;
        this.timer = shared.loop.after(0, this::connect);
    }

    /** Null if there is none that accepts calls. */
    Connection connection() {
        return last == null || last.isRetired() ? null : last;
    }

    /** Why the last attempt to connect has failed, or null. */
    Failure failure() {
        return failure;
    }

    void stop() {
        isStopped = true;
        Loop.cancel(timer);
        if (last != null) {
            last.retire();
            last.letGo();
        }
    }

    @Override
    public void onFailed(Failure why) {
        if (isStopped) {
            return;
        }
        failure = why;
        if (last != null) {
            last.letGo();
        }
        timer = shared.loop.after(jitter(backoff), this::connect);
        backoff = Math.min(2 * backoff, MAX_BACKOFF);
        onChange.run();
    }

    @Override
    public void onConnected(Connection connection) {
        if (isStopped) {
            connection.close();
            return;
        }
        if (last != null) {
            connection.session.lease.resume(last.session.lease);
            last.letGo();
        }
        last = connection;
        failure = null;
        backoff = MIN_BACKOFF;
        onChange.run();
    }

    @Override
    public void onOwnersChanged() {
        onChange.run();
    }

    @Override
    public void onRetired(Connection connection) {
        if (!isStopped) {
            timer = shared.loop.after(MIN_BACKOFF - Loop.since(connection.opened), this::connect);
        }
        onChange.run();
    }

    static long jitter(long delay) {
        return delay / 2 + ThreadLocalRandom.current().nextLong(delay / 2);
    }

    private void connect() {
        try {
            onCreated.accept(new Connection(shared, address, this));
        } catch (IOException | RuntimeException e) {
            // For example a certificate that is missing or invalid.
            onFailed(Failure.unreachable(address.toString(), e.toString()));
        }
    }
}
