// One call of the application, from its start to its result.
package dev.groupcache.internal;

import java.util.concurrent.CompletableFuture;

/**
 * A read or a write.
 *
 * @param <R> its result, which also reports failures
 */
public abstract class Operation<R> {
    final Loop loop;
    final long deadline;

    private final CompletableFuture<R> result = new CompletableFuture<>();

    Operation(Loop loop, long timeout) {
        this.loop = loop;
        this.deadline = System.nanoTime() + timeout;
    }

    /** It completes on the I/O thread, and never exceptionally. */
    public final CompletableFuture<R> result() {
        return result;
    }

    /** Any thread may call this. It takes effect before the operations that the thread starts afterwards. */
    public final void cancel() {
        loop.post(() -> interrupt(Failure.CANCELED));
    }

    final boolean isDone() {
        return result.isDone();
    }

    /** Ends the operation now, unless it has ended. */
    abstract void interrupt(Failure failure);
}
