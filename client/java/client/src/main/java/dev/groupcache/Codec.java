// Converts values to the bytes that a group stores, and back.
package dev.groupcache;

/**
 * Converts values to bytes and back. It must be safe for concurrent use.
 *
 * @param <V> the type of the values
 */
public interface Codec<V> {
    /** Returns the bytes of a value, in an array that nobody modifies afterwards. */
    byte[] encode(V value) throws Exception;

    /**
     * Returns the value, which is never null. It runs for each hit, so callers share no objects. It must neither modify
     * nor keep the array, which may belong to the near cache.
     */
    V decode(byte[] data) throws Exception;

    /** Text in UTF-8. It rejects strings and bytes that are not well-formed. */
    static Codec<String> string() {
        return StringCodec.INSTANCE;
    }

    /** Bytes, which are copied in both directions. */
    static Codec<byte[]> bytes() {
        return BytesCodec.INSTANCE;
    }
}
