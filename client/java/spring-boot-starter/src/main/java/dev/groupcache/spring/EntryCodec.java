// The bytes of an entry: a tag, and what the tag announces.
package dev.groupcache.spring;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.Optional;
import java.util.function.Function;
import org.springframework.cache.support.NullValue;
import org.springframework.core.ResolvableType;

final class EntryCodec implements ValueCodec {
    private static final byte NULL = 'N';
    private static final byte STRING = 'S';
    private static final byte OPTIONAL = 'O';
    private static final byte KEY_PREFIX = 'P';

    private final ValueFormat format;
    // What each entry starts with. It is empty without a key prefix.
    private final byte[] header;
    private final Function<Object, Duration> ttl;

    EntryCodec(ValueFormat format) {
        this(format, new byte[0], value -> null);
    }

    private EntryCodec(ValueFormat format, byte[] header, Function<Object, Duration> ttl) {
        this.format = format;
        this.header = header;
        this.ttl = ttl;
    }

    /**
     * Returns a codec that reads only the entries of one key prefix. The prefix is not in the key, where the evictions
     * of other builds would miss it.
     */
    EntryCodec withKeyPrefix(byte[] prefix) {
        ByteBuffer start = ByteBuffer.allocate(1 + Integer.BYTES + prefix.length);
        return new EntryCodec(
                format, start.put(KEY_PREFIX).putInt(prefix.length).put(prefix).array(), ttl);
    }

    /** The function gets each value, and may return null. */
    EntryCodec withTtl(Function<Object, Duration> function) {
        return new EntryCodec(format, header, function);
    }

    @Override
    public boolean dependsOnThread() {
        return header.length > 0;
    }

    @Override
    public Entry.Encoded encodeValue(Object value, ResolvableType declared) throws NotCacheableException {
        try {
            return new Entry.Encoded(withHeader(write(value, declared)), ttlOf(value));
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
    public Object decodeValue(byte[] data) throws NotCacheableException {
        if (data.length < header.length || !Arrays.equals(data, 0, header.length, header, 0, header.length)) {
            throw new NotCacheableException("it belongs to another key prefix");
        }
        try {
            return read(data, header.length);
        } catch (NotCacheableException e) {
            throw e;
        } catch (IOException | ClassNotFoundException | RuntimeException | StackOverflowError | LinkageError e) {
            throw new NotCacheableException("reading it threw " + e.getClass().getName(), e);
        }
    }

    private Duration ttlOf(Object value) throws NotCacheableException {
        try {
            return ttl.apply(value);
        } catch (RuntimeException e) {
            throw new NotCacheableException(
                    "its TTL function threw " + e.getClass().getName(), e);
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

    private byte[] withHeader(byte[] data) {
        if (header.length == 0) {
            return data;
        }
        return ByteBuffer.allocate(header.length + data.length)
                .put(header)
                .put(data)
                .array();
    }

    private static byte[] tagged(byte tag, byte[] data) {
        return ByteBuffer.allocate(data.length + 1).put(tag).put(data).array();
    }
}
