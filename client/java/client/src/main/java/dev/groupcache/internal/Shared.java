// What all connections and calls of a client share.
package dev.groupcache.internal;

import java.util.concurrent.atomic.LongAdder;

final class Shared {
    final Loop loop;
    final Link.Dialer dialer;
    final Tokens tokens;
    final BodyLimit bodyLimit = new BodyLimit();
    final HotKeys hotKeys = new HotKeys();
    // Failover must go on while one of two nodes is not ready.
    final RetryBudget failovers = new RetryBudget(1);
    final RetryBudget busyRetries = new RetryBudget(10);
    final LongAdder batches = new LongAdder();
    final LongAdder retries = new LongAdder();
    // The responses of all nodes, which show that the cluster is alive.
    long responses;
    // No stream for writes is opened before this time, because a proxy has cut one.
    long unaryWritesUntil = System.nanoTime();

    Shared(Loop loop, Link.Dialer dialer, Tokens tokens) {
        this.loop = loop;
        this.dialer = dialer;
        this.tokens = tokens;
    }
}
