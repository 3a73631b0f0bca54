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
    private static final long CLOSE_TIMEOUT_SECONDS = 10;

    private final Loop loop = new Loop();
    private final Pool pool;
    private final Reads reads;
    private final AbandonedWrites abandoned = new AbandonedWrites();
    private final Set<Operation<?>> running = new HashSet<>();
    private final CompletableFuture<Void> closed = new CompletableFuture<>();
    private boolean isClosing;

    /** Starts connecting in the background. */
    public Transport(List<Target> targets, String zone, Tokens tokens, Link.Dialer dialer) {
        Resolver resolver = new Resolver(loop, UnaryOperator.identity());
        pool = new Pool(new Shared(loop, dialer, tokens), targets, zone, resolver);
        reads = new Reads(pool);
        loop.post(pool::start);
    }

    /** The keys must be distinct, and at least one. {@code loader} is null unless the query's mode has a getter. */
    public Operation<List<Outcome>> read(Query query, List<String> keys, Loader loader) {
        Read read = new Read(loop, query, keys, loader);
        return submit(read, () -> reads.start(read));
    }

    public Operation<WriteResult> write(WriteRequest request, long timeout) {
        Write write = new Write(pool, abandoned, request, timeout);
        return submit(write, write::start);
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

    /** Fails all operations, and waits until the leases are released. An interrupt does not shorten that. */
    public void close() {
        loop.post(this::startClosing);
        closed.completeOnTimeout(null, CLOSE_TIMEOUT_SECONDS, TimeUnit.SECONDS).join();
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
        pool.close().thenRun(() -> closed.complete(null));
    }
}
