// One key, tag, prefix or group that a write invalidates, and the request that repeats this.
package dev.groupcache.internal;

import com.google.protobuf.ByteString;
import groupcache.v1.Cache;
import java.util.ArrayList;
import java.util.List;

/** The name is empty for a Flush. */
record Removal(Kind kind, String group, ByteString name) {
    enum Kind {
        KEY(Limit.KEYS),
        /** It is repeated as a Set without a value, because the token may not allow Remove. */
        KEY_OF_SET(Limit.KEYS),
        TAG(Limit.SELECTORS),
        PREFIX(Limit.SELECTORS),
        FLUSH(Limit.FLUSHES);

        final Limit limit;

        Kind(Limit limit) {
            this.limit = limit;
        }
    }

    /** How many a client keeps. A tag or prefix costs more, because it leaves a tombstone on every node. */
    enum Limit {
        KEYS(10_000),
        SELECTORS(1_000),
        FLUSHES(1_000);

        final int count;

        Limit(int count) {
            this.count = count;
        }
    }

    /** An atomic operation has none, because only key-value groups accept it. */
    static List<Removal> of(WriteRequest request) {
        List<Removal> removals = new ArrayList<>();
        if (request.message() instanceof Cache.SetRequest set) {
            removals.add(new Removal(Kind.KEY_OF_SET, set.getGroup(), set.getKey()));
        } else if (request.message() instanceof Cache.RemoveRequest remove) {
            removals.add(new Removal(Kind.KEY, remove.getGroup(), remove.getKey()));
        } else if (request.message() instanceof Cache.RemoveManyRequest many) {
            for (ByteString key : many.getKeysList()) {
                removals.add(new Removal(Kind.KEY, many.getGroup(), key));
            }
        } else if (request.message() instanceof Cache.RemoveMatchingRequest matching) {
            for (String tag : matching.getTagsList()) {
                removals.add(new Removal(Kind.TAG, matching.getGroup(), ByteString.copyFromUtf8(tag)));
            }
            for (ByteString prefix : matching.getPrefixesList()) {
                removals.add(new Removal(Kind.PREFIX, matching.getGroup(), prefix));
            }
        } else if (request.message() instanceof Cache.FlushRequest flush) {
            removals.add(new Removal(Kind.FLUSH, flush.getGroup(), ByteString.EMPTY));
        }
        return removals;
    }

    /**
     * A key always states a source version, if only 0. Without one, it would clear the version that a later Remove has
     * stated meanwhile. RemoveMany has none, so keys are not batched.
     */
    WriteRequest repeat(long sourceVersion) {
        return switch (kind) {
            case KEY ->
                new WriteRequest(
                        Method.REMOVE,
                        Cache.RemoveRequest.newBuilder()
                                .setGroup(group)
                                .setKey(name)
                                .setSourceVersion(sourceVersion)
                                .build());
            case KEY_OF_SET ->
                new WriteRequest(
                        Method.SET,
                        Cache.SetRequest.newBuilder()
                                .setGroup(group)
                                .setKey(name)
                                .setSourceVersion(sourceVersion)
                                .build());
            case TAG ->
                new WriteRequest(
                        Method.REMOVE_MATCHING, matching().addTagsBytes(name).build());
            case PREFIX ->
                new WriteRequest(
                        Method.REMOVE_MATCHING, matching().addPrefixes(name).build());
            case FLUSH ->
                new WriteRequest(
                        Method.FLUSH,
                        Cache.FlushRequest.newBuilder().setGroup(group).build());
        };
    }

    private Cache.RemoveMatchingRequest.Builder matching() {
        return Cache.RemoveMatchingRequest.newBuilder().setGroup(group);
    }
}
