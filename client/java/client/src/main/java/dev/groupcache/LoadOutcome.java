// What became of a result that the application has loaded.
package dev.groupcache;

/** What became of a result that was passed to {@link LoadAttempt#complete} or {@link Group#offer}. */
public enum LoadOutcome {
    /** It goes to the key's owner, which caches it unless the key is invalidated first. */
    SENT,
    /** The key is already cached, or the attempt had ended: it was completed before, timed out or lost its node. */
    NOT_NEEDED,
    /** It is not cached, because no node can serve the key, or the cached value cannot be decoded. */
    DIRECT,
    /** It is not cached, because the key may have been invalidated since its {@link SourceView} began. */
    VIEW_TOO_OLD,
    /** It is not cached, because the node cannot check a {@link SourceView}. */
    VIEW_UNSUPPORTED
}
