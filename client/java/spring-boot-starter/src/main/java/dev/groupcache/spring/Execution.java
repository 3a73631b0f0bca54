// Whether a call waits for the cache on its own thread.
package dev.groupcache.spring;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.function.Supplier;
import org.springframework.util.ReflectionUtils;

/**
 * The steps of a call are written once, with futures. A blocking call gets only futures that are complete, so all its
 * steps run on its own thread, with its transaction and its thread-local variables.
 */
final class Execution {
    static final Execution BLOCKING = new Execution(null);

    private final Executor executor;

    /** Steps continue on the executor, because the application's code must not block the client's few threads. */
    Execution(Executor executor) {
        this.executor = executor;
    }

    static CompletableFuture<Void> done() {
        return CompletableFuture.completedFuture(null);
    }

    <T> CompletableFuture<T> call(Supplier<T> blocking, Supplier<CompletableFuture<T>> async) {
        try {
            return executor == null ? CompletableFuture.completedFuture(blocking.get()) : resume(async.get());
        } catch (RuntimeException e) {
            return CompletableFuture.failedFuture(e);
        }
    }

    CompletableFuture<Void> run(Runnable blocking, Supplier<CompletableFuture<Void>> async) {
        return call(
                () -> {
                    blocking.run();
                    return null;
                },
                async);
    }

    /** An interrupt does not end the wait, because an eviction has to take effect before its method returns. */
    <T> CompletableFuture<T> resume(CompletableFuture<T> future) {
        if (future.isDone()) {
            return future;
        }
        if (executor != null) {
            return future.whenCompleteAsync((value, error) -> {}, this::execute);
        }
        future.handle((value, error) -> null).join();
        return future;
    }

    /** A step that is dropped could hold a load attempt, for which other callers wait. */
    private void execute(Runnable step) {
        try {
            executor.execute(step);
        } catch (OutOfMemoryError noThread) {
            step.run();
        }
    }

    /** Takes the next step even if the first has failed. The result fails if either has. */
    static CompletableFuture<Void> andThen(CompletableFuture<Void> first, Supplier<CompletableFuture<Void>> next) {
        CompletableFuture<Void> second = first.exceptionally(error -> null).thenCompose(ended -> next.get());
        return CompletableFuture.allOf(first, second);
    }

    /** Returns the result of a step, or throws what the step threw. */
    static <T> T result(CompletableFuture<T> step) {
        try {
            return step.join();
        } catch (CompletionException e) {
            ReflectionUtils.rethrowRuntimeException(e.getCause());
            throw e;
        }
    }

    static Throwable cause(Throwable error) {
        return error instanceof CompletionException && error.getCause() != null ? error.getCause() : error;
    }
}
