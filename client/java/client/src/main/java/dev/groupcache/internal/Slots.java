// Limits the concurrent unary calls of one kind on a connection.
package dev.groupcache.internal;

import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;

final class Slots {
    private final int limit;
    private final Set<Waiter> waiting = new LinkedHashSet<>();
    private int used;

    /** A call that needs a slot. */
    interface Waiter {
        /** It has a slot, and must release it. */
        void admit();

        /** The connection takes no more calls. */
        void reject();
    }

    Slots(int limit) {
        this.limit = limit;
    }

    void acquire(Waiter waiter) {
        if (used < limit) {
            used++;
            waiter.admit();
        } else {
            waiting.add(waiter);
        }
    }

    void leaveQueue(Waiter waiter) {
        waiting.remove(waiter);
    }

    void release() {
        if (waiting.isEmpty()) {
            used--;
            return;
        }
        Waiter next = waiting.iterator().next();
        waiting.remove(next);
        next.admit();
    }

    void rejectWaiting() {
        List<Waiter> rejected = List.copyOf(waiting);
        waiting.clear();
        rejected.forEach(Waiter::reject);
    }

    boolean isIdle() {
        return used == 0;
    }
}
