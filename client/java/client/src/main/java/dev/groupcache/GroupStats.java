// The statistics of a group.
package dev.groupcache;

/** What one client has done with a group, through all of its handles. The counts are live, and never decrease. */
public interface GroupStats {
    /** Keys that were read: the sum of {@link #hits}, {@link #misses} and {@link #readErrors}. */
    default long reads() {
        return hits() + misses() + readErrors();
    }

    /** Keys whose value came from a cache, or from another node than the one that was asked. */
    long hits();

    /** The hits in the near cache. */
    long nearHits();

    /** Keys that were loaded, by anyone, or that have no value. */
    long misses();

    /** Keys that could not be read. */
    long readErrors();

    /** Calls of a getter in this process, and load attempts. */
    long getterCalls();

    /** Keys that were loaded directly, because no node could serve them or their value could not be decoded. */
    long fallbacks();

    /** Sets, removals and atomic operations. */
    long writes();

    /** The writes that failed. */
    long writeErrors();

    /** The copies in the near cache now, including invalid ones that have not been replaced or evicted. */
    long nearEntries();

    /** The memory of those copies. */
    long nearBytes();

    /** Copies that the near cache has dropped for lack of room. */
    long nearEvictions();
}
