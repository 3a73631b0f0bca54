// The application's asynchronous function that loads several keys.
package dev.groupcache;

import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletionStage;

/**
 * A {@link BatchGetter} that returns a future, like {@link AsyncGetter}.
 *
 * @param <V> the type of the values
 */
@FunctionalInterface
public interface AsyncBatchGetter<V> {
    /** Starts the load, without blocking. */
    CompletionStage<Map<String, Loaded<V>>> load(List<String> keys) throws Exception;
}
