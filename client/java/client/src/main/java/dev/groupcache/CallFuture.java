// The future of a call, which cancels the call if the application completes it.
package dev.groupcache;

import dev.groupcache.internal.Operation;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Consumer;

/** The call is canceled before any continuation runs, so a write that one of them makes cannot be overtaken (A4). */
final class CallFuture<T> extends CompletableFuture<T> {
    private final Executor executor;
    private volatile Operation<?> current;
    private volatile boolean isAborted;

    /** The call's steps run on this executor. */
    CallFuture(Executor executor) {
        this.executor = executor;
    }

    /** Runs the next step with the result of an operation. If the step throws, the call fails. */
    <R> void after(Operation<R> operation, Consumer<R> step) {
        current = operation;
        if (isAborted) {
            operation.cancel();
        }
        operation.result().thenAccept(result -> run(() -> step.accept(result)));
    }

    /** Runs a step on the call's executor. */
    void run(Runnable step) {
        executor.execute(() -> {
            try {
                step.run();
            } catch (RuntimeException | Error e) {
                fail(e);
            }
        });
    }

    boolean succeed(T value) {
        return super.complete(value);
    }

    void fail(Throwable error) {
        super.completeExceptionally(error);
    }

    @Override
    public boolean cancel(boolean mayInterruptIfRunning) {
        abort();
        return super.cancel(mayInterruptIfRunning);
    }

    @Override
    public boolean complete(T value) {
        abort();
        return super.complete(value);
    }

    @Override
    public boolean completeExceptionally(Throwable error) {
        abort();
        return super.completeExceptionally(error);
    }

    private void abort() {
        if (isDone()) {
            return;
        }
        isAborted = true;
        Operation<?> operation = current;
        if (operation != null) {
            operation.cancel();
        }
    }
}
