// Waits for a connection to a member of the cluster.
package dev.groupcache.internal;

import java.util.Optional;

/** Its result is empty if there is one. */
final class Readiness extends Operation<Optional<Failure>> {
    private final Pool pool;

    Readiness(Pool pool, long timeout) {
        super(pool.shared.loop, timeout);
        this.pool = pool;
    }

    void check() {
        if (pool.table().hasMember()) {
            result().complete(Optional.empty());
        } else if (!isDone()) {
            pool.await(this::check);
        }
    }

    @Override
    void interrupt(Failure failure) {
        result().complete(Optional.of(failure == Failure.TIMED_OUT ? pool.unavailable() : failure));
    }
}
