// Runs the steps of a call on the thread that waits for it.
package dev.groupcache;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Function;

/** So a blocking call wakes only its own thread, which also runs its codec. It parks without holding a monitor. */
final class Blocking implements Executor {
    private final BlockingQueue<Runnable> steps = new LinkedBlockingQueue<>();
    private final Executor afterwards;
    private final boolean isInterruptible;
    private volatile boolean hasLeft;

    /** It serves one call. Steps that remain when the thread leaves run on {@code afterwards}. */
    Blocking(Executor afterwards, boolean isInterruptible) {
        this.afterwards = afterwards;
        this.isInterruptible = isInterruptible;
    }

    /** Returns the result of a call, or throws its exception. */
    <T> T call(boolean isWrite, Function<Executor, CompletableFuture<T>> start) {
        CompletableFuture<T> future = start.apply(this);
        boolean wasInterrupted = false;
        try {
            while (!future.isDone()) {
                try {
                    steps.take().run();
                } catch (InterruptedException e) {
                    wasInterrupted = true;
                    if (isInterruptible) {
                        future.cancel(false);
                        throw Exceptions.interrupted(e, isWrite);
                    }
                }
            }
            return future.join();
        } catch (CompletionException e) {
            if (e.getCause() instanceof Error error) {
                throw error;
            }
            throw (RuntimeException) e.getCause();
        } finally {
            hasLeft = true;
            handOver();
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    @Override
    public void execute(Runnable step) {
        steps.add(step);
        // After adding it: either the leaving thread sees the step, or this sees that it has left.
        if (hasLeft) {
            handOver();
        }
    }

    private void handOver() {
        for (Runnable step = steps.poll(); step != null; step = steps.poll()) {
            afterwards.execute(step);
        }
    }
}
