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
    private volatile boolean hasLeft;

    private Blocking(Executor afterwards) {
        this.afterwards = afterwards;
    }

    /** Steps that remain when the thread leaves run on {@code afterwards}. */
    static <T> T call(Executor afterwards, boolean isWrite, Function<Executor, CompletableFuture<T>> start) {
        Blocking blocking = new Blocking(afterwards);
        CompletableFuture<T> future = start.apply(blocking);
        try {
            while (!future.isDone()) {
                blocking.steps.take().run();
            }
            return future.join();
        } catch (InterruptedException e) {
            future.cancel(false);
            Thread.currentThread().interrupt();
            throw Exceptions.interrupted(e, isWrite);
        } catch (CompletionException e) {
            if (e.getCause() instanceof Error error) {
                throw error;
            }
            throw (RuntimeException) e.getCause();
        } finally {
            blocking.hasLeft = true;
            blocking.handOver();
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
