// Converts internal failures to the public exception.
package dev.groupcache;

import dev.groupcache.GroupcacheException.Kind;
import dev.groupcache.internal.Failure;
import java.time.Duration;
import java.util.Objects;

final class Exceptions {
    private Exceptions() {}

    /** {@code own} is what this caller's getter has thrown, or null. */
    static GroupcacheException of(Failure failure, Throwable own, boolean mayHaveApplied) {
        Kind kind = kindOf(failure);
        Throwable cause = kind == Kind.LOADER ? own : null;
        Duration retryAfter = Duration.ofMillis(failure.retryAfterMillis());
        return new GroupcacheException(kind, failure.message(), cause, failure.reason(), retryAfter, mayHaveApplied);
    }

    static GroupcacheException invalid(IllegalArgumentException cause) {
        return new GroupcacheException(Kind.INVALID_ARGUMENT, cause.getMessage(), null);
    }

    static GroupcacheException interrupted(InterruptedException cause, boolean isWrite) {
        return new GroupcacheException(
                Kind.INTERRUPTED, "the thread was interrupted", cause, "", Duration.ZERO, isWrite);
    }

    /** It cannot fail, although the application's exception may override {@code toString} or {@code getMessage}. */
    static String describe(Throwable error) {
        try {
            return Objects.requireNonNull(error.toString());
        } catch (RuntimeException | Error unprintable) {
            return error.getClass().getName();
        }
    }

    /** The reason comes first: the code of a loader's failure is the loader's own. */
    private static Kind kindOf(Failure failure) {
        if (failure == Failure.CLOSED) {
            return Kind.CLOSED;
        }
        return switch (failure.reason()) {
            case "GROUP_FULL" -> Kind.GROUP_FULL;
            case Failure.LOADER_FAILED -> Kind.LOADER;
            case "NOT_A_NUMBER" -> Kind.NOT_A_NUMBER;
            case "OUTDATED" -> Kind.OUTDATED;
            case "PARTIAL" -> Kind.PARTIAL;
            case "UNKNOWN_GROUP" -> Kind.UNKNOWN_GROUP;
            default -> kindOfCode(failure);
        };
    }

    private static Kind kindOfCode(Failure failure) {
        return switch (failure.code()) {
            case DEADLINE_EXCEEDED -> Kind.TIMEOUT;
            case INVALID_ARGUMENT, OUT_OF_RANGE -> Kind.INVALID_ARGUMENT;
            case PERMISSION_DENIED -> Kind.PERMISSION_DENIED;
            case RESOURCE_EXHAUSTED -> Kind.OVERLOADED;
            case UNAUTHENTICATED -> Kind.UNAUTHENTICATED;
            case UNAVAILABLE -> Kind.UNAVAILABLE;
            case UNIMPLEMENTED -> Kind.UNSUPPORTED;
            default -> Kind.OTHER;
        };
    }
}
