// The statistics of a client.
package dev.groupcache;

/** The traffic of a client. The counts are live. */
public interface ClientStats {
    /** The connections in use now: one for each reachable address. With 0, the cache is down for this client. */
    int connections();

    /** Messages that have carried reads. */
    long batches();

    /** Attempts of calls after their first. */
    long retries();

    /** The keys, tags, prefixes and flushes whose removal has failed, and which the client is still repeating. */
    default long pendingRemovals() {
        return 0;
    }

    /** Those that it has given up: too many were pending, a node refused the repeat, or the client was closed. */
    default long lostRemovals() {
        return 0;
    }
}
