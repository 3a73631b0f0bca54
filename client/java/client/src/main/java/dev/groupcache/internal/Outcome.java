// The result of a read for one key.
package dev.groupcache.internal;

import com.google.protobuf.ByteString;
import groupcache.v1.Cache.GetResponse;
import groupcache.v1.Cache.Source;
import groupcache.v1.Session.GetterResult;
import io.grpc.Status.Code;

/**
 * Without a value and a failure, the key was not found. {@code isForOneCaller} is true if the source has marked its
 * answer as private.
 */
public record Outcome(byte[] value, Failure failure, Origin origin, long ageMillis, boolean isForOneCaller) {
    /** Where a result comes from. */
    public enum Origin {
        CACHE,
        /** A node has waited for a load. */
        LOAD,
        /** A getter of this process, without a node. */
        DIRECT,
        /** This caller's getter, whose result no other caller may have. */
        PRIVATE
    }

    public static Outcome failed(Failure failure) {
        return new Outcome(null, failure, Origin.LOAD, 0, failure.stage() == Failure.Stage.PRIVATE);
    }

    /** {@code parts} is the start of a large value. */
    static Outcome of(GetResponse response, ByteString parts) {
        byte[] value = response.hasValue() ? parts.concat(response.getValue()).toByteArray() : null;
        Origin origin = response.getSource() == Source.SOURCE_LOADER ? Origin.LOAD : Origin.CACHE;
        return new Outcome(value, null, origin, response.getAgeMs(), response.getIsPrivate());
    }

    /** Returns what a node would have answered. */
    static Outcome of(GetterResult result, Origin origin) {
        if (result.hasFailure()) {
            String message = "the getter failed: " + result.getFailure().getMessage();
            Failure failure = new Failure(Code.UNKNOWN, Failure.LOADER_FAILED, message, 0, Failure.Stage.SENT);
            return new Outcome(null, failure, origin, 0, false);
        }
        return new Outcome(result.hasValue() ? result.getValue().toByteArray() : null, null, origin, 0, false);
    }
}
