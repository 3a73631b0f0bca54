// The settings of one handle of a group.
package dev.groupcache;

import com.google.protobuf.ByteString;
import com.google.protobuf.UnsafeByteOperations;
import dev.groupcache.GroupcacheException.Kind;
import dev.groupcache.internal.Query;
import dev.groupcache.internal.near.Copy;
import dev.groupcache.internal.near.NearCache;
import java.util.Objects;

/** {@code near} may be null. Timeouts are in nanoseconds. */
record Handle<V>(
        Engine engine,
        GroupState state,
        Codec<V> codec,
        NearCache near,
        boolean hasFallback,
        boolean isInterruptible,
        int depth,
        long readTimeout,
        long writeTimeout) {
    // The highest limit that a group can have. Far above it, a message would fail the whole stream or connection.
    private static final int MAX_VALUE_BYTES = 8 << 20;

    Blocking blocking() {
        return new Blocking(engine.threads(), isInterruptible);
    }

    Query query(Query.Mode mode) {
        int nesting = Math.min(Math.max(depth, Nesting.depth()), Query.MAX_DEPTH);
        boolean fallsBack = hasFallback && mode != Query.Mode.GET;
        return new Query(state.name, mode, nesting, readTimeout, fallsBack, near, codec.getClass());
    }

    /** Returns what the near cache has, and counts it. Null if it has nothing that the codec accepts. */
    Lookup<V> readNear(String key) {
        Objects.requireNonNull(key, "key");
        Copy copy = near == null ? null : near.get(key);
        if (copy == null) {
            return null;
        }
        if (copy.value() == null) {
            state.misses.increment();
            return new Lookup.NotFound<>();
        }
        try {
            V value = decode(copy.value());
            state.nearHits.increment();
            return new Lookup.Found<>(value);
        } catch (GroupcacheException undecodable) {
            // The read from the node deals with it.
            return null;
        }
    }

    V decode(byte[] data) {
        try {
            return Objects.requireNonNull(codec.decode(data), "the codec has returned null");
        } catch (Exception e) {
            throw new GroupcacheException(Kind.CODEC, "cannot decode a value of the group " + state.name + ": " + e, e);
        }
    }

    ByteString encode(V value) {
        Objects.requireNonNull(value, "value");
        byte[] data;
        try {
            data = Objects.requireNonNull(codec.encode(value), "the codec has returned null");
        } catch (Exception e) {
            throw new GroupcacheException(Kind.CODEC, "cannot encode a value of the group " + state.name + ": " + e, e);
        }
        if (data.length > MAX_VALUE_BYTES) {
            String message = "the value has " + data.length + " bytes; no group allows more than " + MAX_VALUE_BYTES;
            throw new GroupcacheException(Kind.INVALID_ARGUMENT, message, null);
        }
        return UnsafeByteOperations.unsafeWrap(data);
    }
}
