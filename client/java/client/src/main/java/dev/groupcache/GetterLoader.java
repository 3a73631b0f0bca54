// Runs the getter of one call, and ends its attempts with the results.
package dev.groupcache;

import dev.groupcache.internal.Attempt;
import dev.groupcache.internal.Failure;
import dev.groupcache.internal.Loader;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;

final class GetterLoader<V> implements Loader {
    private final Handle<V> handle;
    private final AsyncBatchGetter<V> getter;
    private final Executor executor;
    // Only the text of an exception crosses the network, but this caller can have the original.
    private final Map<String, Throwable> errors = new ConcurrentHashMap<>();

    private GetterLoader(Handle<V> handle, AsyncBatchGetter<V> getter, Executor executor) {
        this.handle = handle;
        this.getter = getter;
        this.executor = executor;
    }

    static <V> GetterLoader<V> of(Handle<V> handle, Getter<V> getter) {
        return ofBatch(handle, keys -> single(keys, getter.load(keys.get(0))));
    }

    static <V> GetterLoader<V> ofBatch(Handle<V> handle, BatchGetter<V> getter) {
        Executor executor = handle.engine().threads().getters();
        return new GetterLoader<>(handle, keys -> CompletableFuture.completedFuture(getter.load(keys)), executor);
    }

    static <V> GetterLoader<V> ofAsync(Handle<V> handle, AsyncGetter<V> getter) {
        return ofAsyncBatch(handle, keys -> getter.load(keys.get(0)).thenApply(loaded -> single(keys, loaded)));
    }

    static <V> GetterLoader<V> ofAsyncBatch(Handle<V> handle, AsyncBatchGetter<V> getter) {
        return new GetterLoader<>(handle, getter, Runnable::run);
    }

    @Override
    public void start(List<Attempt> attempts) {
        // Through the client's own threads, because the application's executor may block, or run the task itself.
        handle.engine().threads().execute(() -> submit(attempts));
    }

    /** Null unless the getter has failed for this key. */
    Throwable errorOf(String key) {
        return errors.get(key);
    }

    private void submit(List<Attempt> attempts) {
        try {
            executor.execute(() -> load(attempts));
        } catch (Throwable e) {
            // For example an OutOfMemoryError, if no thread can start. Other callers wait until the attempts end.
            Failure failure = Failure.rejected(Exceptions.describe(e));
            attempts.forEach(attempt -> attempt.decline(failure));
        }
    }

    private void load(List<Attempt> attempts) {
        List<Attempt> wanted =
                attempts.stream().filter(attempt -> !attempt.hasEnded()).toList();
        if (wanted.isEmpty()) {
            return;
        }
        handle.state().getterCalls.increment();
        List<String> keys = wanted.stream().map(Attempt::key).toList();
        try {
            Nesting.call(wanted.get(0).depth() + 1, () -> getter.load(keys))
                    .whenComplete((results, error) -> finish(wanted, results, error));
        } catch (Throwable e) {
            finish(wanted, null, e);
        }
    }

    private void finish(List<Attempt> attempts, Map<String, Loaded<V>> results, Throwable error) {
        for (Attempt attempt : attempts) {
            try {
                end(attempt, error == null ? resultFor(attempt.key(), results) : Loaded.failed(unwrap(error)));
            } catch (Throwable e) {
                end(attempt, Loaded.failed(e));
            }
        }
    }

    private void end(Attempt attempt, Loaded<V> result) {
        if (result.error() != null) {
            errors.put(attempt.key(), result.error());
        }
        EncodedResult.of(handle, result).end(attempt);
    }

    private static <V> Loaded<V> resultFor(String key, Map<String, Loaded<V>> results) {
        Objects.requireNonNull(results, "the getter has returned null instead of a map");
        Loaded<V> result = results.getOrDefault(key, Loaded.notFound());
        return Objects.requireNonNull(result, "the getter has returned null instead of Loaded.notFound()");
    }

    private static <V> Map<String, Loaded<V>> single(List<String> keys, Loaded<V> result) {
        return Collections.singletonMap(keys.get(0), result);
    }

    private static Throwable unwrap(Throwable error) {
        return error instanceof CompletionException && error.getCause() != null ? error.getCause() : error;
    }
}
