// The application's asynchronous function that loads one key.
package dev.groupcache;

import java.util.concurrent.CompletionStage;

/**
 * A {@link Getter} that returns a future. If it reads the cache after it has returned, it must use {@link
 * Group#withDepth}.
 *
 * @param <V> the type of the values
 */
@FunctionalInterface
public interface AsyncGetter<V> {
    /** Starts the load, without blocking. */
    CompletionStage<Loaded<V>> load(String key) throws Exception;
}
