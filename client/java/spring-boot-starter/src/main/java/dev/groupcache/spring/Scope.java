// The unit of work in which a call runs, and what that means for reads and evictions.
package dev.groupcache.spring;

import dev.groupcache.SourceView;
import java.util.concurrent.CompletableFuture;

/**
 * The unit of work in which a call runs.
 *
 * @param view when the unit began, or null if there is none or that is unknown
 * @param transaction null outside a transaction
 */
record Scope(Kind kind, SourceView view, Transaction transaction) {
    static final Scope NONE = new Scope(Kind.NONE, null, null);

    enum Kind {
        /** What the method reads is current. */
        NONE,
        /** A persistence context is open, but it has no connection. */
        IDLE,
        /** The caller holds a connection or locks, which the caller that loads the key may need. */
        HOLDING,
        /** The callbacks after a commit or rollback. What they write may never be committed. */
        ENDING
    }

    boolean mayWait() {
        return kind == Kind.NONE || kind == Kind.IDLE;
    }

    boolean hasUnknownAge() {
        return kind != Kind.NONE && view == null;
    }

    /** A thread's unit of work is bound to it, so even an asynchronous method has to be called there. */
    Execution lookups(Execution async) {
        return kind == Kind.NONE ? async : Execution.BLOCKING;
    }

    boolean hasEvicted(CacheStore store, String key) {
        return transaction != null && transaction.hasEvicted(store, key);
    }

    CompletableFuture<Void> evict(Eviction eviction, Execution execution) {
        if (transaction != null && transaction.defer(eviction)) {
            return Execution.done();
        }
        return eviction.send(execution);
    }

    /** For a change that others can already see. The transaction still must not read or offer the old value. */
    CompletableFuture<Void> evictNowAndAtEnd(Eviction eviction, Execution execution) {
        if (transaction != null) {
            transaction.defer(eviction);
        }
        return eviction.send(execution);
    }
}
