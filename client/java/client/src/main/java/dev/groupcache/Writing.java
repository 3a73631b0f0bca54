// One write of the application: sends its requests one after the other, and counts it.
package dev.groupcache;

import com.google.protobuf.MessageLite;
import dev.groupcache.internal.WriteRequest;
import dev.groupcache.internal.WriteResult;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Function;
import java.util.function.Supplier;

final class Writing<R> {
    private final Handle<?> handle;
    private final Supplier<List<WriteRequest>> requests;
    private final Function<MessageLite, R> convert;

    /** {@code convert} gets the last response, or null if there was nothing to send. */
    Writing(Handle<?> handle, Supplier<List<WriteRequest>> requests, Function<MessageLite, R> convert) {
        this.handle = handle;
        this.requests = requests;
        this.convert = convert;
    }

    R await() {
        return handle.blocking().call(true, this::startOn);
    }

    CompletableFuture<R> start() {
        return startOn(handle.engine().threads());
    }

    private CompletableFuture<R> startOn(Executor executor) {
        CallFuture<R> future = new CallFuture<>(executor);
        handle.state().writes.increment();
        try {
            sendNext(future, requests.get(), null);
        } catch (IllegalArgumentException e) {
            fail(future, Exceptions.invalid(e));
        } catch (GroupcacheException e) {
            fail(future, e);
        }
        return future;
    }

    private void sendNext(CallFuture<R> future, List<WriteRequest> rest, MessageLite last) {
        if (rest.isEmpty()) {
            future.succeed(convert.apply(last));
        } else if (future.isDone()) {
            // The call was canceled between two of its requests.
            handle.engine().transport().repeatLater(rest);
        } else {
            future.after(
                    handle.engine().transport().writeFirst(rest, handle.writeTimeout()),
                    result -> afterRequest(future, rest, result, last != null));
        }
    }

    private void afterRequest(CallFuture<R> future, List<WriteRequest> rest, WriteResult result, boolean hasBegun) {
        if (result.failure() == null) {
            sendNext(future, rest.subList(1, rest.size()), result.response());
        } else {
            fail(future, Exceptions.of(result.failure(), null, hasBegun || result.mayHaveApplied()));
        }
    }

    private void fail(CallFuture<R> future, GroupcacheException failure) {
        handle.state().writeErrors.increment();
        future.fail(failure);
    }
}
