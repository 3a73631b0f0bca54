// The unary calls of the fake.
package dev.groupcache.internal.fake;

import com.google.protobuf.ByteString;
import com.google.protobuf.MessageLite;
import dev.groupcache.internal.Failure;
import dev.groupcache.internal.Link.Reply;
import dev.groupcache.internal.Method;
import groupcache.v1.Cache.FlushRequest;
import groupcache.v1.Cache.GetRequest;
import groupcache.v1.Cache.GetResponse;
import groupcache.v1.Cache.RemoveManyRequest;
import groupcache.v1.Cache.RemoveMatchingRequest;
import groupcache.v1.Cache.RemoveRequest;
import groupcache.v1.Cache.SetRequest;
import groupcache.v1.Cache.UpdateRequest;
import groupcache.v1.Cache.UpdateResponse;
import io.grpc.Status.Code;
import java.util.List;
import java.util.Set;

final class FakeUnaryCalls {
    private static final Failure NOT_A_NUMBER =
            new Failure(Code.FAILED_PRECONDITION, "NOT_A_NUMBER", "the value is not a number", 0, Failure.Stage.SENT);

    private FakeUnaryCalls() {}

    static Reply serve(FakeNode node, Method method, MessageLite request) {
        if (request instanceof UpdateRequest update) {
            return update(node.group(update.getGroup()), update);
        }
        MessageLite response = method.emptyResponse();
        if (request instanceof GetRequest get) {
            GetResponse cached = node.group(get.getGroup()).get(get.getKey());
            response = cached == null ? response : cached;
        } else if (request instanceof SetRequest set && set.getAttempt().getMayHaveApplied()) {
            node.group(set.getGroup()).remove(set.getKey()::equals);
        } else if (request instanceof SetRequest set) {
            long ttlMillis = set.hasTtlMs() ? set.getTtlMs() : Long.MAX_VALUE;
            node.group(set.getGroup()).set(set.getKey(), set.getValue(), set.getTagsList(), ttlMillis);
        } else if (request instanceof RemoveRequest remove) {
            node.group(remove.getGroup()).remove(remove.getKey()::equals);
        } else if (request instanceof RemoveManyRequest many) {
            node.group(many.getGroup()).remove(Set.copyOf(many.getKeysList())::contains);
        } else if (request instanceof RemoveMatchingRequest matching) {
            removeMatching(node.group(matching.getGroup()), matching);
        } else if (request instanceof FlushRequest flush) {
            node.group(flush.getGroup()).remove(key -> true);
        }
        return new Reply(response, null);
    }

    private static void removeMatching(FakeGroup group, RemoveMatchingRequest request) {
        if (request.getTagsCount() > 0) {
            group.removeTags(request.getTagsList());
        }
        group.remove(key -> request.getPrefixesList().stream().anyMatch(key::startsWith));
    }

    private static Reply update(FakeGroup group, UpdateRequest request) {
        ByteString key = request.getKey();
        GetResponse old = group.get(key);
        long ttlMillis = request.hasTtlMs() ? request.getTtlMs() : Long.MAX_VALUE;
        UpdateResponse.Builder response = UpdateResponse.newBuilder();
        if (request.hasSet()) {
            if (old == null) {
                group.set(key, request.getSet(), List.of(), ttlMillis);
            }
            return new Reply(response.setConditionHolds(old == null).build(), null);
        }
        try {
            long before = old == null ? 0 : Long.parseLong(old.getValue().toStringUtf8());
            long sum = Math.addExact(before, request.getAdd());
            ByteString digits = ByteString.copyFromUtf8(Long.toString(sum));
            if (old == null) {
                group.set(key, digits, List.of(), ttlMillis);
            } else {
                group.replace(key, digits);
            }
            return new Reply(response.setConditionHolds(true).setSum(sum).build(), null);
        } catch (NumberFormatException | ArithmeticException e) {
            return new Reply(null, NOT_A_NUMBER);
        }
    }
}
