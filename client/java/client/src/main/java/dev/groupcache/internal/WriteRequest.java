// The messages of the writes, which have the same fields but no common type.
package dev.groupcache.internal;

import com.google.protobuf.ByteString;
import com.google.protobuf.MessageLite;
import groupcache.v1.Cache;
import groupcache.v1.Cache.AttemptResult;
import java.util.List;

/** The message must be the request of the method. */
public record WriteRequest(Method method, MessageLite message) {
    // A node that is short of memory rejects larger messages.
    private static final int MAX_STREAMED_BYTES = 4 << 10;

    /** Whether it cannot bring a value back. */
    boolean isRemoval() {
        return method != Method.SET && method != Method.UPDATE;
    }

    /** Empty stands for all keys. */
    List<ByteString> keys() {
        return switch (method) {
            case SET -> List.of(((Cache.SetRequest) message).getKey());
            case REMOVE -> List.of(((Cache.RemoveRequest) message).getKey());
            case REMOVE_MANY -> ((Cache.RemoveManyRequest) message).getKeysList();
            case UPDATE -> List.of(((Cache.UpdateRequest) message).getKey());
            default -> List.of();
        };
    }

    /** 0 if it has none. */
    long sourceVersion() {
        return switch (method) {
            case SET -> ((Cache.SetRequest) message).getSourceVersion();
            case REMOVE -> ((Cache.RemoveRequest) message).getSourceVersion();
            default -> 0;
        };
    }

    /** RemoveMatching has no attempt: only read-through groups accept it, where a late removal does no harm. */
    MessageLite with(Cache.Attempt attempt) {
        return switch (method) {
            case SET ->
                ((Cache.SetRequest) message).toBuilder().setAttempt(attempt).build();
            case REMOVE ->
                ((Cache.RemoveRequest) message).toBuilder().setAttempt(attempt).build();
            case REMOVE_MANY ->
                ((Cache.RemoveManyRequest) message)
                        .toBuilder().setAttempt(attempt).build();
            case FLUSH ->
                ((Cache.FlushRequest) message).toBuilder().setAttempt(attempt).build();
            case UPDATE ->
                ((Cache.UpdateRequest) message).toBuilder().setAttempt(attempt).build();
            default -> message;
        };
    }

    /** A call on a stream cannot be canceled, so it must be small and quick. */
    boolean fitsStream() {
        boolean isForOneKey =
                switch (method) {
                    case SET, REMOVE -> true;
                    case REMOVE_MANY -> keys().size() == 1;
                    default -> false;
                };
        return isForOneKey && message.getSerializedSize() <= MAX_STREAMED_BYTES;
    }

    /** It must fit a stream. */
    Cache.StreamRequest.Builder streamedWith(Cache.Attempt attempt) {
        Cache.StreamRequest.Builder call = Cache.StreamRequest.newBuilder();
        return switch (method) {
            case SET -> call.setSet((Cache.SetRequest) with(attempt));
            case REMOVE -> call.setRemove((Cache.RemoveRequest) with(attempt));
            default -> call.setRemoveMany((Cache.RemoveManyRequest) with(attempt));
        };
    }

    AttemptResult resultIn(MessageLite response) {
        return switch (method) {
            case SET -> ((Cache.SetResponse) response).getAttempt();
            case REMOVE -> ((Cache.RemoveResponse) response).getAttempt();
            case REMOVE_MANY -> ((Cache.RemoveManyResponse) response).getAttempt();
            case FLUSH -> ((Cache.FlushResponse) response).getAttempt();
            case UPDATE -> ((Cache.UpdateResponse) response).getAttempt();
            default -> AttemptResult.getDefaultInstance();
        };
    }

    /** Leaves out the keys that an expired attempt has removed. */
    WriteRequest remainingAfter(AttemptResult result) {
        if (!(message instanceof Cache.RemoveManyRequest many) || result.getRemainingKeysCount() == 0) {
            return this;
        }
        Cache.RemoveManyRequest.Builder rest = many.toBuilder().clearKeys();
        for (int index : result.getRemainingKeysList()) {
            if (index >= 0 && index < many.getKeysCount()) {
                rest.addKeys(many.getKeys(index));
            }
        }
        return new WriteRequest(method, rest.build());
    }
}
