// The threads on which a client runs the application's code.
package dev.groupcache;

import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.ForkJoinWorkerThread;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.atomic.AtomicInteger;

/** As an executor, it runs codecs, asynchronous getters and the continuations of futures. */
final class Threads implements Executor {
    // So that a few continuations that block do not stop all others.
    private static final int MIN_PARALLELISM = 4;

    private final ClassLoader classLoader = Thread.currentThread().getContextClassLoader();
    private final AtomicInteger started = new AtomicInteger();
    private final ForkJoinPool callbacks;
    private final ExecutorService ownGetters = Executors.newCachedThreadPool(task -> adopt(new Thread(task), "getter"));
    private final Executor getters;

    /** {@code getters} may be null. */
    Threads(Executor getters) {
        int parallelism = Math.max(Runtime.getRuntime().availableProcessors(), MIN_PARALLELISM);
        // Unlike a fixed pool, it adds a thread while one waits for a blocking call of this client.
        this.callbacks =
                new ForkJoinPool(parallelism, pool -> adopt(new ForkJoinWorkerThread(pool) {}, "callback"), null, true);
        this.getters = getters == null ? ownGetters : getters;
    }

    @Override
    public void execute(Runnable task) {
        try {
            callbacks.execute(task);
        } catch (RejectedExecutionException closed) {
            task.run();
        }
    }

    /** For getters that block. */
    Executor getters() {
        return getters;
    }

    void close() {
        callbacks.shutdown();
        ownGetters.shutdown();
    }

    private <T extends Thread> T adopt(T thread, String role) {
        thread.setName("groupcache-" + role + "-" + started.incrementAndGet());
        thread.setDaemon(true);
        thread.setContextClassLoader(classLoader);
        return thread;
    }
}
