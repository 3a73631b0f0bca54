// The application's function that loads one key.
package dev.groupcache;

/**
 * Reads a key from the data source.
 *
 * <p>It must read the source after it has been called: a value that was read earlier, or in a transaction that began
 * earlier, can undo a removal. Otherwise it must say so with {@link Loaded#readIn}. Its result is shared, so whatever
 * distinguishes two results belongs in the key.
 *
 * <p>It runs on the client's {@linkplain GroupcacheClient.Builder#executor executor}, and can continue after its call
 * has returned. It is not interrupted.
 *
 * @param <V> the type of the values
 */
@FunctionalInterface
public interface Getter<V> {
    /** Returns the result. An exception fails all callers that wait for the key, and is not cached. */
    Loaded<V> load(String key) throws Exception;
}
