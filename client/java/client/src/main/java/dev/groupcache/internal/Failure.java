// Why a call failed, and whether it may be repeated.
package dev.groupcache.internal;

import groupcache.v1.Cache;
import io.grpc.Status;
import io.grpc.Status.Code;

/** The reason is empty unless a node has reported the failure. */
public record Failure(Code code, String reason, String message, long retryAfterMillis, Stage stage) {
    public static final String BUSY = "BUSY";
    public static final String LOADER_FAILED = "LOADER_FAILED";
    public static final String NO_ROOM = "NO_ROOM";
    public static final String NOT_READY = "NOT_READY";

    public static final Failure CLOSED = local(Code.CANCELLED, "the client is closed");
    public static final Failure DECLINED = local(Code.CANCELLED, "the caller has declined to load the key");
    static final Failure CANCELED = local(Code.CANCELLED, "the call was canceled");
    static final Failure TIMED_OUT = local(Code.DEADLINE_EXCEEDED, "the call timed out");
    /** The call picks another connection, which does not count as a retry. */
    static final Failure RETIRED = unsent("the connection is closing");

    /** The write is sent again as a unary call, which does not count as a retry. */
    static final Failure NOT_STREAMED = unsent("the node has not read the write from its stream");

    static final Failure INCOMPLETE = new Failure(Code.INTERNAL, "", "the response lacks results", 0, Stage.SENT);

    static final Failure NO_NODE_RESPONDS = unsent("no node responds");

    static final Failure KEY_VALUE_GROUP = local(Code.INVALID_ARGUMENT, "a key-value group accepts no repeat");

    /** Where a call ended. */
    public enum Stage {
        /** At a node, or on the way to it or back. */
        SENT,
        /** At the source, with an answer about the key that is meant for one caller. */
        PRIVATE,
        /** Before it left this process, or before the node started it. */
        UNSENT,
        /** With a stream that had worked, as when a proxy ends it. */
        CUT,
        /** In this process, for a cause that concerns only this caller. */
        LOCAL
    }

    private static Failure local(Code code, String message) {
        return new Failure(code, "", message, 0, Stage.LOCAL);
    }

    public static Failure rejected(String why) {
        return local(Code.RESOURCE_EXHAUSTED, "the executor has rejected the getter: " + why);
    }

    static Failure unsent(String message) {
        return new Failure(Code.UNAVAILABLE, "", message, 0, Stage.UNSENT);
    }

    static Failure unreachable(String address, String why) {
        return new Failure(Code.UNAVAILABLE, "", address + ": " + why, 0, Stage.SENT);
    }

    public static Failure of(Cache.Failure failure) {
        Code code = Status.fromCodeValue(failure.getCode()).getCode();
        Stage stage = failure.getSourceStatus().getIsPrivate() ? Stage.PRIVATE : Stage.SENT;
        return new Failure(code, failure.getReason(), failure.getMessage(), failure.getRetryAfterMs(), stage);
    }

    /** Whether the nodes are unreachable or not ready, or a proxy does not pass the call. */
    public boolean meansNoNodeCanServe() {
        return isUnavailable() || (code == Code.UNIMPLEMENTED && !is(LOADER_FAILED));
    }

    Failure at(Stage other) {
        return new Failure(code, reason, message, retryAfterMillis, other);
    }

    Failure withHint(String hint) {
        return new Failure(code, reason, message + " (" + hint + ")", retryAfterMillis, stage);
    }

    boolean is(String expectedReason) {
        return reason.equals(expectedReason);
    }

    /** Whether another node may succeed. All nodes would call the same loader. */
    boolean isUnavailable() {
        return code == Code.UNAVAILABLE && !is(LOADER_FAILED) && stage != Stage.LOCAL;
    }

    /** Whether a write would fail in the same way later. */
    boolean isPermanent() {
        return switch (code) {
            case INVALID_ARGUMENT, OUT_OF_RANGE, FAILED_PRECONDITION, UNIMPLEMENTED -> true;
            case PERMISSION_DENIED, UNAUTHENTICATED -> true;
            default -> is("GROUP_FULL");
        };
    }

    /** A status without a reason may come from a proxy that has forwarded the write. */
    boolean mayHaveApplied() {
        if (stage == Stage.UNSENT || code == Code.UNIMPLEMENTED || code == Code.OUT_OF_RANGE) {
            return false;
        }
        return reason.isEmpty() || is("PARTIAL") || is("DEADLINE");
    }

    /** Whether a write has got no reply, so that it may still arrive. */
    boolean mayBeOnItsWay() {
        return switch (code) {
            case UNAVAILABLE, DEADLINE_EXCEEDED, CANCELLED, INTERNAL, UNKNOWN -> reason.isEmpty();
            default -> false;
        };
    }
}
