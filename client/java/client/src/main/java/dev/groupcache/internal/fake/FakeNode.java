// The state of the fake cluster, which the I/O threads of all its clients share.
package dev.groupcache.internal.fake;

import dev.groupcache.internal.Address;
import dev.groupcache.internal.Failure;
import dev.groupcache.internal.Link;
import dev.groupcache.internal.Loop;
import groupcache.v1.Cache;
import io.grpc.Status.Code;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;

/** One lock guards all groups and links. */
public final class FakeNode implements Link.Dialer {
    static final Cache.Failure NOT_READY = Cache.Failure.newBuilder()
            .setCode(Code.UNAVAILABLE.value())
            .setReason(Failure.NOT_READY)
            .setMessage("the fake cluster is not available")
            .build();

    private final ReentrantLock lock = new ReentrantLock();
    private final Map<String, FakeGroup> groups = new HashMap<>();
    private final AtomicLong clockMillis = new AtomicLong();
    private volatile boolean isAvailable = true;

    @Override
    public Link dial(Loop loop, Address address, String token) {
        return new FakeLink(this, loop);
    }

    public void setAvailable(boolean available) {
        isAvailable = available;
    }

    public void advance(long millis) {
        clockMillis.addAndGet(millis);
    }

    public Set<String> keys(String group) {
        return locked(() -> group(group).keys());
    }

    boolean isAvailable() {
        return isAvailable;
    }

    FakeGroup group(String name) {
        return groups.computeIfAbsent(name, unused -> new FakeGroup(clockMillis::get));
    }

    <T> T locked(Supplier<T> task) {
        lock.lock();
        try {
            return task.get();
        } finally {
            lock.unlock();
        }
    }

    void runLocked(Runnable task) {
        locked(() -> {
            task.run();
            return null;
        });
    }
}
