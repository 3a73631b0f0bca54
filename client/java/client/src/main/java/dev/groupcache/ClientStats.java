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
}
