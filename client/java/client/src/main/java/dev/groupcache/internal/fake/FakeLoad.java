// One load of the fake: asks its callers in turn, and answers all of them.
package dev.groupcache.internal.fake;

import com.google.protobuf.ByteString;
import dev.groupcache.internal.Failure;
import groupcache.v1.Cache;
import groupcache.v1.Cache.GetResponse;
import groupcache.v1.Cache.KeyResult;
import groupcache.v1.Cache.NotFound;
import groupcache.v1.Cache.Source;
import groupcache.v1.Session.GetterResult;
import io.grpc.Status.Code;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.function.Consumer;

final class FakeLoad {
    private final FakeGroup group;
    private final ByteString key;
    private final List<Consumer<KeyResult>> waiters = new ArrayList<>();
    private final Deque<Caller> getters = new ArrayDeque<>();
    private boolean isRunning;

    /** A read with a getter. */
    interface Caller {
        /** Returns false if it has left. */
        boolean ask(FakeLoad load, ByteString key, long maxViewAgeMillis);
    }

    FakeLoad(FakeGroup group, ByteString key) {
        this.group = group;
        this.key = key;
    }

    /** {@code getter} may be null. */
    void join(Consumer<KeyResult> waiter, Caller getter) {
        waiters.add(waiter);
        if (getter != null) {
            getters.add(getter);
        }
        if (!isRunning) {
            askNext();
        }
    }

    void askNext() {
        isRunning = true;
        while (!getters.isEmpty()) {
            if (getters.remove().ask(this, key, group.quietMillis(key))) {
                return;
            }
        }
        group.endLoad(key, this, null);
        answer(KeyResult.newBuilder().setResponse(GetResponse.newBuilder().setNotFound(NotFound.getDefaultInstance())));
    }

    void finish(GetterResult result) {
        group.endLoad(key, this, result);
        if (result.hasFailure()) {
            answer(KeyResult.newBuilder()
                    .setFailure(Cache.Failure.newBuilder()
                            .setCode(Code.UNKNOWN.value())
                            .setReason(Failure.LOADER_FAILED)
                            .setMessage(result.getFailure().getMessage())));
            return;
        }
        GetResponse.Builder response = GetResponse.newBuilder().setSource(Source.SOURCE_LOADER);
        if (result.hasValue()) {
            response.setValue(result.getValue());
        } else {
            response.setNotFound(NotFound.getDefaultInstance());
        }
        answer(KeyResult.newBuilder().setResponse(response));
    }

    private void answer(KeyResult.Builder result) {
        KeyResult built = result.build();
        waiters.forEach(waiter -> waiter.accept(built));
    }
}
