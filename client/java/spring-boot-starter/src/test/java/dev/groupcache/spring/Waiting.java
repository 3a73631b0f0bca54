// Runs callers on other threads, and waits for conditions.
package dev.groupcache.spring;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import org.awaitility.Awaitility;
import org.awaitility.core.ConditionFactory;

final class Waiting {
    /** Shorter than the timeouts of loads and reads, so that a call that waits wrongly fails its test. */
    static final Duration PATIENCE = Duration.ofSeconds(45);

    private Waiting() {}

    static ConditionFactory eventually() {
        return Awaitility.await()
                .atMost(PATIENCE)
                .pollDelay(Duration.ZERO)
                .pollInterval(Duration.ofMillis(10))
                .dontCatchUncaughtExceptions();
    }

    static <T> CompletableFuture<T> spawn(Supplier<T> work) {
        return CompletableFuture.supplyAsync(work, task -> {
            Thread thread = new Thread(task);
            thread.setDaemon(true);
            thread.start();
        });
    }

    static <T> T result(Future<T> future) {
        try {
            return future.get(PATIENCE.toSeconds(), TimeUnit.SECONDS);
        } catch (Exception e) {
            throw new AssertionError(e);
        }
    }

    /** Runs the work outside this thread's transaction or request. */
    static void elsewhere(Runnable work) {
        result(spawn(() -> {
            work.run();
            return null;
        }));
    }

    /** Holds a method in the middle of its load. */
    static final class Gate {
        private final CompletableFuture<Void> reached = new CompletableFuture<>();
        private final CompletableFuture<Void> opened = new CompletableFuture<>();

        <T> T pass(T value) {
            reached.complete(null);
            opened.join();
            return value;
        }

        void awaitArrival() {
            result(reached);
        }

        void open() {
            opened.complete(null);
        }
    }
}
