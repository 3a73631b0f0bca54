// Runs a call whose method returns a future.
package dev.groupcache.spring;

import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;

/** Canceling the returned future cancels nothing else, so the method's evictions still follow its write. */
final class FutureCalls {
    private FutureCalls() {}

    static CompletableFuture<Object> run(
            CachedCall call, EnclosingLoads.Body<Object, Throwable> method, Execution lookups, Execution async) {
        CompletableFuture<Object> result = call.start(lookups).thenCompose(hit -> {
            if (hit.isPresent()) {
                return CompletableFuture.completedFuture(hit.get().get());
            }
            try {
                CompletionStage<?> stage = (CompletionStage<?>) call.invoke(method);
                Objects.requireNonNull(stage, "a cached method has returned null instead of a future");
                return stage.<Object>thenApply(value -> value)
                        .exceptionallyCompose(error -> call.recover(error, async));
            } catch (Throwable e) {
                return call.recover(e, async);
            }
        });
        return finish(call, result, async);
    }

    static CompletableFuture<Object> finish(CachedCall call, CompletableFuture<?> result, Execution async) {
        return result.thenCompose(value -> call.finish(value, async).<Object>thenApply(finished -> value))
                .exceptionallyCompose(error -> call.fail(Execution.cause(error), async)
                        .thenCompose(failed -> CompletableFuture.failedFuture(error)))
                .copy();
    }
}
