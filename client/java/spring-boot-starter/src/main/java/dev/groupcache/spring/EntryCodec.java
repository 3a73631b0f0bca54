// The bytes of an entry: a tag, and what the tag announces.
package dev.groupcache.spring;

import dev.groupcache.Codec;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Optional;
import org.springframework.cache.support.NullValue;
import org.springframework.core.ResolvableType;

final class EntryCodec implements Codec<Entry> {
    private static final byte NULL = 'N';
    private static final byte STRING = 'S';
    private static final byte OPTIONAL = 'O';
    private static final byte RELEASED = 'R';

    private final ValueFormat format;

    EntryCodec(ValueFormat format) {
        this.format = format;
    }

    Entry.Encoded encodeValue(Object value, ResolvableType declared) throws NotCacheableException {
        try {
            return new Entry.Encoded(write(value, declared));
        } catch (NotCacheableException e) {
            throw e;
        } catch (IOException | ClassNotFoundException | RuntimeException | StackOverflowError e) {
            throw new NotCacheableException(
                    "copying a " + value.getClass().getName() + " threw "
                            + e.getClass().getName(),
                    e);
        }
    }

    @Override
    public byte[] encode(Entry entry) {
        return entry instanceof Entry.Encoded encoded ? encoded.bytes() : new byte[] {RELEASED};
    }

    @Override
    public Entry decode(byte[] data) throws NotCacheableException {
        if (data.length == 1 && data[0] == RELEASED) {
            return new Entry.Released();
        }
        try {
            return new Entry.Decoded(read(data, 0));
        } catch (NotCacheableException e) {
            throw e;
        } catch (IOException | ClassNotFoundException | RuntimeException | StackOverflowError | LinkageError e) {
            throw new NotCacheableException("reading it threw " + e.getClass().getName(), e);
        }
    }

    private byte[] write(Object value, ResolvableType declared) throws IOException, ClassNotFoundException {
        if (value == null || value instanceof NullValue) {
            return new byte[] {NULL};
        }
        if (value instanceof Optional<?> optional) {
            return tagged(OPTIONAL, write(optional.orElse(null), declared.getGeneric(0)));
        }
        if (value instanceof String string
                && StandardCharsets.UTF_8.newEncoder().canEncode(string)) {
            return tagged(STRING, string.getBytes(StandardCharsets.UTF_8));
        }
        return tagged(format.tag(), format.write(value, declared));
    }

    private Object read(byte[] data, int offset) throws IOException, ClassNotFoundException {
        byte tag = data[offset];
        int start = offset + 1;
        if (tag == STRING) {
            return new String(data, start, data.length - start, StandardCharsets.UTF_8);
        }
        if (tag == NULL && start == data.length) {
            return null;
        }
        if (tag == OPTIONAL) {
            return Optional.ofNullable(read(data, start));
        }
        if (tag == format.tag()) {
            return format.read(new ByteArrayInputStream(data, start, data.length - start));
        }
        throw new NotCacheableException("it has another format");
    }

    private static byte[] tagged(byte tag, byte[] data) {
        return ByteBuffer.allocate(data.length + 1).put(tag).put(data).array();
    }
}
