// The entry to this package: starts operations on the I/O thread, and ends them at their deadline or with the client.
package dev.groupcache.internal;

import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.UnaryOperator;

/** Any thread may call its methods. Keys and names must have been validated. */
public final class Transport {
    // Longer than a connection waits for its node. It matters only if the I/O thread is stuck.
    private static final long CLOSE_TIMEOUT = Loop.millis(10_000);

    private final Loop loop = new Loop();
    private final Pool pool;
    private final Reads reads;
    private final AbandonedWrites abandoned = new AbandonedWrites();
    private final Repeats repeats;
    private final PendingRemovals pending;
    private final Repeater repeater;
    private final Set<Operation<?>> running = new HashSet<>();
    private final CompletableFuture<Void> closed = new CompletableFuture<>();
    private boolean isClosing;

    /** Whether failed removals are repeated, and the timeout of each repeat. */
    public record Repeats(boolean isEnabled, long timeout) {}

    /** Starts connecting in the background. */
    public Transport(List<Target> targets, String zone, Tokens tokens, Link.Dialer dialer, Repeats repeats) {
        Resolver resolver = new Resolver(loop, UnaryOperator.identity());
        pool = new Pool(new Shared(loop, dialer, tokens), targets, zone, resolver);
        reads = new Reads(pool);
        this.repeats = repeats;
        pending = new PendingRemovals(repeats.timeout);
        repeater = new Repeater(pool, abandoned, pending, repeats.timeout);
        loop.post(pool::start);
    }

    /** The keys must be distinct, and at least one. {@code loader} is null unless the query's mode has a getter. */
    public Operation<List<Outcome>> read(Query query, List<String> keys, Loader loader) {
        Read read = new Read(loop, query, keys, loader);
        return submit(read, () -> reads.start(read));
    }

    /** Sends the first of a write's remaining requests. If that fails, the removals of all are repeated later. */
    public Operation<WriteResult> writeFirst(List<WriteRequest> requests, long timeout) {
        Write write = new Write(pool, abandoned, requests.get(0), timeout, failure -> {
            if (!failure.isPermanent()) {
                repeatLater(requests);
            }
        });
        return submit(write, write::start);
    }

    /** Sends a write that is not repeated if it fails. */
    public Operation<WriteResult> writeOnce(WriteRequest request, long timeout) {
        Write write = new Write(pool, abandoned, request, timeout, failure -> {});
        return submit(write, write::start);
    }

    public void repeatLater(List<WriteRequest> requests) {
        if (repeats.isEnabled) {
            repeater.keep(requests);
        }
    }

    /** Waits for a connection to a node that has a membership. */
    public Operation<Optional<Failure>> awaitReady(long timeout) {
        Readiness readiness = new Readiness(pool, timeout);
        return submit(readiness, readiness::check);
    }

    public int connections() {
        return pool.table().connections.size();
    }

    public long batches() {
        return pool.shared.batches.sum();
    }

    public long retries() {
        return pool.shared.retries.sum();
    }

    public long pendingRemovals() {
        return pending.size();
    }

    public long lostRemovals() {
        return pending.lost();
    }

    /** Fails all operations, repeats failed removals, and releases the leases. An interrupt does not shorten that. */
    public void close() {
        loop.post(this::startClosing);
        closed.completeOnTimeout(null, repeats.timeout + CLOSE_TIMEOUT, TimeUnit.NANOSECONDS)
                .join();
        pending.close();
        loop.stop();
    }

    private <R> Operation<R> submit(Operation<R> operation, Runnable start) {
        if (!loop.post(() -> begin(operation, start))) {
            operation.interrupt(Failure.CLOSED);
        }
        return operation;
    }

    private void begin(Operation<?> operation, Runnable start) {
        if (isClosing) {
            operation.interrupt(Failure.CLOSED);
            return;
        }
        running.add(operation);
        Future<?> timer = loop.after(Loop.until(operation.deadline), () -> expire(operation));
        operation.result().thenRun(() -> {
            running.remove(operation);
            Loop.cancel(timer);
        });
        start.run();
    }

    private void expire(Operation<?> operation) {
        // Without a connection, its cause says more. A read with a fallback has waited for its getter instead.
        boolean hasFallenBack = operation instanceof Read read && read.loader != null && read.query.hasFallback();
        operation.interrupt(connections() == 0 && !hasFallenBack ? pool.unavailable() : Failure.TIMED_OUT);
    }

    private void startClosing() {
        if (isClosing) {
            return;
        }
        isClosing = true;
        for (Operation<?> operation : List.copyOf(running)) {
            operation.interrupt(Failure.CLOSED);
        }
        repeater.finish().thenCompose(finished -> pool.close()).thenRun(() -> closed.complete(null));
    }
}
