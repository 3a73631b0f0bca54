// The outcomes of a read in which the caller does the loading.
package dev.groupcache;

/**
 * The outcome of {@link Group#lookup}.
 *
 * @param <V> the type of the values
 */
public sealed interface Lookup<V> {
    /** The value was cached, or another caller has loaded it. */
    record Found<V>(V value) implements Lookup<V> {}

    /** The key does not exist. */
    record NotFound<V>() implements Lookup<V> {}

    /** This caller has to load the key, and must end the attempt. */
    record Load<V>(LoadAttempt<V> attempt) implements Lookup<V> {}
}
