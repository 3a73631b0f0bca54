// The application's function that loads several keys.
package dev.groupcache;

import java.util.List;
import java.util.Map;

/**
 * A {@link Getter} for several keys. It receives only missing keys that nobody else is loading. Each node asks for its
 * own keys, so one call can run it several times, also concurrently.
 *
 * @param <V> the type of the values
 */
@FunctionalInterface
public interface BatchGetter<V> {
    /**
     * Keys that are absent from the result do not exist. An exception fails all keys, and {@link Loaded#failed} one.
     */
    Map<String, Loaded<V>> load(List<String> keys) throws Exception;
}
