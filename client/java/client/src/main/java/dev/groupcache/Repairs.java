// Removes cached values that this build of the application cannot decode.
package dev.groupcache;

import com.google.protobuf.ByteString;
import dev.groupcache.internal.Method;
import dev.groupcache.internal.Transport;
import dev.groupcache.internal.WriteRequest;
import groupcache.v1.Cache.RemoveRequest;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;

final class Repairs {
    // A younger value stays. So two builds replace each other's value only this often, however many processes they
    // have.
    private static final long MIN_AGE_MILLIS = 10_000;
    // A later read repeats a removal that is skipped.
    private static final int MAX_RUNNING = 16;
    // After a failure, as with a token that does not allow Remove.
    private static final long PAUSE = TimeUnit.SECONDS.toNanos(10);

    private final Transport transport;
    private final long timeout;
    private final Set<RemoveRequest> running = ConcurrentHashMap.newKeySet();
    private volatile long pausedUntil = System.nanoTime();

    Repairs(Transport transport, long timeout) {
        this.transport = transport;
        this.timeout = timeout;
    }

    /** Removes the key in the background, because a Remove can take seconds. */
    void start(String group, String key, long ageMillis) {
        if (ageMillis < MIN_AGE_MILLIS || running.size() >= MAX_RUNNING || System.nanoTime() - pausedUntil < 0) {
            return;
        }
        RemoveRequest request = RemoveRequest.newBuilder()
                .setGroup(group)
                .setKey(ByteString.copyFromUtf8(key))
                .build();
        if (!running.add(request)) {
            return;
        }
        transport
                .writeOnce(new WriteRequest(Method.REMOVE, request), timeout)
                .result()
                .thenAccept(result -> {
                    if (result.failure() != null) {
                        pausedUntil = System.nanoTime() + PAUSE;
                    }
                    running.remove(request);
                });
    }
}
