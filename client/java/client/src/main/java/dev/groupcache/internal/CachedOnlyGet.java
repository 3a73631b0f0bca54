// Ends a read that must not wait for a load, if its call on the stream does.
package dev.groupcache.internal;

import com.google.protobuf.ByteString;
import groupcache.v1.Cache.GetRequest;
import groupcache.v1.Cache.GetResponse;
import java.util.concurrent.Future;

/**
 * Only a unary Get has {@code only_if_cached}, but it costs more CPU time and gets no loan. So the read goes to the
 * stream first, which answers hits and most misses at once, and this follows if it has not. The first answer counts.
 */
final class CachedOnlyGet implements Slots.Waiter {
    private static final long DELAY = Loop.millis(10);

    private final Pool pool;
    private final Read read;
    private final Route route;
    private Future<?> timer;
    private Connection connection;

    private CachedOnlyGet(Pool pool, Read read, Route route) {
        this.pool = pool;
        this.read = read;
        this.route = route;
    }

    static void start(Pool pool, Read read, Route route) {
        CachedOnlyGet get = new CachedOnlyGet(pool, read, route);
        get.schedule(DELAY);
        read.result().thenRun(get::stop);
    }

    @Override
    public void admit() {
        // The call on the stream is the one that counts as a read.
        GetRequest request = GetRequest.newBuilder()
                .setGroup(read.query.group())
                .setKey(ByteString.copyFromUtf8(read.keys.get(0)))
                .setOnlyIfCached(true)
                .setUncounted(true)
                .build();
        connection.call(connection.unaryReads, Method.GET, request, read.deadline, this::onReply);
    }

    @Override
    public void reject() {
        schedule(DELAY);
    }

    private void schedule(long delay) {
        if (!read.isDone()) {
            timer = pool.shared.loop.after(delay, this::send);
        }
    }

    private void send() {
        connection = pool.table().pick(route, null);
        if (connection == null) {
            schedule(DELAY);
        } else {
            connection.unaryReads.acquire(this);
        }
    }

    private void onReply(Link.Reply reply) {
        if (reply.failure() == null) {
            read.deliver(0, Outcome.of((GetResponse) reply.response(), ByteString.EMPTY));
        } else if (reply.failure().isUnavailable()) {
            // The call on the stream reports failures, and fails over.
            schedule(10 * DELAY);
        }
    }

    private void stop() {
        Loop.cancel(timer);
        if (connection != null) {
            connection.unaryReads.leaveQueue(this);
        }
    }
}
