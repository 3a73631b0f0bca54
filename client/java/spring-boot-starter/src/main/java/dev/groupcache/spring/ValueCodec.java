// Converts between values and the bytes of an entry.
package dev.groupcache.spring;

import dev.groupcache.Codec;
import org.springframework.core.ResolvableType;

interface ValueCodec extends Codec<Entry> {
    /** The only byte of {@link Entry.Released}. */
    byte RELEASED = 'R';

    Entry.Encoded encodeValue(Object value, ResolvableType declared) throws NotCacheableException;

    Object decodeValue(byte[] data) throws NotCacheableException;

    /** Whether another thread could have got another codec for the same key. */
    boolean dependsOnThread();

    /** Whether it uses the serializer that the application has configured for Redis. */
    default boolean isAdopted() {
        return false;
    }

    @Override
    default byte[] encode(Entry entry) {
        return entry instanceof Entry.Encoded encoded ? encoded.bytes() : new byte[] {RELEASED};
    }

    @Override
    default Entry decode(byte[] data) throws NotCacheableException {
        return data.length == 1 && data[0] == RELEASED ? new Entry.Released() : new Entry.Decoded(decodeValue(data));
    }
}
