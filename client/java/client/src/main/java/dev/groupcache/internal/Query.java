// Where and how keys are read.
package dev.groupcache.internal;

import dev.groupcache.internal.near.NearCache;

/**
 * Reads with equal queries can share a call.
 *
 * @param near receives the results that a node lends; may be null
 * @param codec the class of the codec: a getter's result is useful only to callers that can decode it
 */
public record Query(
        String group, Mode mode, int depth, long timeout, boolean hasFallback, NearCache near, Class<?> codec) {
    /** Nodes treat calls that are nested more deeply as being of this depth. */
    public static final int MAX_DEPTH = 7;

    /** What a read does about a missing key. */
    public enum Mode {
        /** It waits for the group's loader, or for the getter of another caller. */
        GET,
        /** It waits for no load. */
        IF_CACHED,
        /** It offers its getter to the key's owner. */
        LOAD,
        /** It runs its getter without asking a node. */
        DIRECT,
        /** Like {@link #IF_CACHED}, but it is no read of the application. */
        PEEK,
        /** Like {@link #LOAD}, but it is no read of the application: its getter returns a value to store. */
        OFFER;

        public boolean waitsForNoLoad() {
            return this == IF_CACHED || this == PEEK;
        }
    }

    public Query with(Mode otherMode, boolean fallsBack) {
        return new Query(group, otherMode, depth, timeout, fallsBack, near, codec);
    }
}
