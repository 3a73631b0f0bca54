// The failure of a call.
package dev.groupcache;

import java.time.Duration;

/** The failure of a call. If this caller's own getter or codec has failed, that exception is the cause. */
public final class GroupcacheException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final Kind kind;
    private final String reason;
    private final Duration retryAfter;
    private final boolean mayHaveApplied;

    /** How a caller can react. Later releases may add kinds. */
    public enum Kind {
        /** No node could serve the call. Try again later. */
        UNAVAILABLE,
        /** The call's timeout has passed. */
        TIMEOUT,
        /** A node is short of CPU or memory, or the executor has rejected the getter. Back off and try again. */
        OVERLOADED,
        /** A group with {@code eviction: Forbidden} has no room for the write. */
        GROUP_FULL,
        /** The group's loader or a getter has failed, or has exceeded the load timeout. */
        LOADER,
        /** Some nodes may still serve the old value. Repeat the Set or the removal until it succeeds. */
        PARTIAL,
        /** The cache knows of a higher source version than that of the Set. */
        OUTDATED,
        /** The value is not a 64-bit integer, or the sum would overflow. */
        NOT_A_NUMBER,
        /** The cluster has no group of this name. */
        UNKNOWN_GROUP,
        /** A key, value or option is invalid, or the call needs another kind of group. */
        INVALID_ARGUMENT,
        /** The token is missing or unknown. */
        UNAUTHENTICATED,
        /** The token or the group's settings do not allow the call. */
        PERMISSION_DENIED,
        /** Some members of the cluster cannot perform the call. */
        UNSUPPORTED,
        /** The codec has failed. */
        CODEC,
        /** The calling thread was interrupted. Its interrupt status stays set. */
        INTERRUPTED,
        /** The client is closed. */
        CLOSED,
        /** Anything else. */
        OTHER
    }

    /** For the application's own tests. {@code cause} may be null. */
    public GroupcacheException(Kind kind, String message, Throwable cause) {
        this(kind, message, cause, "", Duration.ZERO, false);
    }

    GroupcacheException(
            Kind kind, String message, Throwable cause, String reason, Duration retryAfter, boolean mayHaveApplied) {
        super(mayHaveApplied ? "the write may have been applied: " + message : message, cause);
        this.kind = kind;
        this.reason = reason;
        this.retryAfter = retryAfter;
        this.mayHaveApplied = mayHaveApplied;
    }

    /** The kind of the failure. */
    public Kind kind() {
        return kind;
    }

    /** The node's name for the failure, such as "VALUE_TOO_LARGE". Empty if no node has reported it. */
    public String reason() {
        return reason;
    }

    /** How long the node or the source has asked callers to wait, or zero. */
    public Duration retryAfter() {
        return retryAfter;
    }

    /**
     * Whether a write may have taken effect, at most once. Repeat a Set or a removal if it should still hold. Before
     * you repeat an atomic operation, read the key.
     */
    public boolean mayHaveApplied() {
        return mayHaveApplied;
    }
}
