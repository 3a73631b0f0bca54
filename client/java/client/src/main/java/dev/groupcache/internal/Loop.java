// The client's I/O thread, and its timers.
package dev.groupcache.internal;

import io.netty.channel.EventLoop;
import io.netty.channel.EventLoopGroup;
import io.netty.channel.MultiThreadIoEventLoopGroup;
import io.netty.channel.nio.NioIoHandler;
import io.netty.util.concurrent.DefaultThreadFactory;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;

/** Times and durations in this package are in nanoseconds of {@link System#nanoTime}, unless their name differs. */
public final class Loop {
    static final System.Logger LOG = System.getLogger("dev.groupcache");

    private final EventLoopGroup group = new MultiThreadIoEventLoopGroup(
            1, new DefaultThreadFactory("groupcache-io", true), NioIoHandler.newFactory());
    private final EventLoop thread = group.next();

    /** Runs a task later, in order. Returns false if the client is closed. */
    public boolean post(Runnable task) {
        try {
            thread.execute(task);
            return true;
        } catch (RejectedExecutionException closed) {
            return false;
        }
    }

    Future<?> after(long delay, Runnable task) {
        return thread.schedule(() -> runLogged(task), delay, TimeUnit.NANOSECONDS);
    }

    EventLoop netty() {
        return thread;
    }

    void stop() {
        // The quiet period lets the channels' last tasks run.
        group.shutdownGracefully(50, 1000, TimeUnit.MILLISECONDS);
    }

    static long millis(long count) {
        return TimeUnit.MILLISECONDS.toNanos(count);
    }

    /** For {@code deadline_ms}. It is rounded up, because 0 would mean the longest time that the node allows. */
    static long timeoutMillis(long timeout) {
        return Math.max(TimeUnit.NANOSECONDS.toMillis(timeout), 0) + 1;
    }

    static long until(long time) {
        return time - System.nanoTime();
    }

    static long since(long time) {
        return System.nanoTime() - time;
    }

    static long earlier(long a, long b) {
        return a - b < 0 ? a : b;
    }

    static long later(long a, long b) {
        return a - b < 0 ? b : a;
    }

    /** Accepts null. */
    static void cancel(Future<?> timer) {
        if (timer != null) {
            timer.cancel(false);
        }
    }

    // Netty would keep the exception of a timer in a future that nobody reads.
    private static void runLogged(Runnable task) {
        try {
            task.run();
        } catch (RuntimeException e) {
            LOG.log(System.Logger.Level.ERROR, "a timer of the cache client failed", e);
        }
    }
}
