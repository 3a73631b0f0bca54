// The fake's side of a stream for writes.
package dev.groupcache.internal.fake;

import com.google.protobuf.MessageLite;
import dev.groupcache.internal.Failure;
import dev.groupcache.internal.Link;
import dev.groupcache.internal.Loop;
import dev.groupcache.internal.Method;
import groupcache.v1.Cache.RemoveManyResponse;
import groupcache.v1.Cache.RemoveResponse;
import groupcache.v1.Cache.SetResponse;
import groupcache.v1.Cache.StreamRequest;
import groupcache.v1.Cache.StreamResponse;

record FakeWrites(FakeNode node, Loop loop, Link.WritesListener listener) implements Link.Writes {
    @Override
    public void send(StreamRequest request) {
        StreamResponse.Builder response = StreamResponse.newBuilder().setId(request.getId());
        if (!node.isAvailable()) {
            response.setFailure(FakeNode.NOT_READY);
        } else if (request.hasSet()) {
            response.setSet((SetResponse) serve(Method.SET, request.getSet()));
        } else if (request.hasRemove()) {
            response.setRemove((RemoveResponse) serve(Method.REMOVE, request.getRemove()));
        } else {
            response.setRemoveMany((RemoveManyResponse) serve(Method.REMOVE_MANY, request.getRemoveMany()));
        }
        loop.post(() -> listener.onResponse(response.build()));
    }

    @Override
    public void halfClose() {
        cancel();
    }

    @Override
    public void cancel() {
        loop.post(() -> listener.onEnd(Failure.CLOSED, false));
    }

    private MessageLite serve(Method method, MessageLite request) {
        return node.locked(() -> FakeUnaryCalls.serve(node, method, request)).response();
    }
}
