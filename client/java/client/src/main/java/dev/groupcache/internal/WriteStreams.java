// Opens and replaces the stream on which the small writes of a connection share system calls.
package dev.groupcache.internal;

import java.util.ArrayList;
import java.util.List;

/** A stream is used only once the node has accepted it, so no write fails because a stream is refused. */
final class WriteStreams implements WriteStream.Observer {
    // The current stream, its successor, and earlier ones whose writes still wait.
    private static final int MAX_STREAMS = 3;
    // Writes that are further apart cost less as unary calls.
    private static final long MAX_INTERVAL = Loop.millis(1000);
    // How long writes stay unary after a stream was refused, and after a proxy has reset one.
    private static final long PAUSE_AFTER_REFUSAL = Loop.millis(10_000);
    private static final long PAUSE_AFTER_RESET = Loop.millis(600_000);

    private final Shared shared;
    private final Link link;
    private final List<WriteStream> running = new ArrayList<>();
    private WriteStream current;
    private WriteStream opening;
    private long lastWrite = System.nanoTime() - MAX_INTERVAL;
    private long pausedUntil = System.nanoTime();

    WriteStreams(Shared shared, Link link) {
        this.shared = shared;
        this.link = link;
    }

    /** Returns a stream that has room for a write, or null. It opens the next one when that is due. */
    WriteStream pick() {
        long now = System.nanoTime();
        boolean isWanted = now - lastWrite < MAX_INTERVAL && (current == null || current.needsSuccessor(now));
        lastWrite = now;
        if (isWanted && mayOpen(now)) {
            opening = new WriteStream(shared.loop, link, this);
            running.add(opening);
        }
        return current != null && current.hasRoom(now) ? current : null;
    }

    boolean isIdle() {
        return running.stream().allMatch(WriteStream::isIdle);
    }

    void drain() {
        running.forEach(WriteStream::drain);
    }

    @Override
    public void onAccepted(WriteStream stream) {
        if (current != null) {
            current.drain();
        }
        current = stream;
        opening = null;
    }

    @Override
    public void onEnd(WriteStream stream, boolean wasReset) {
        running.remove(stream);
        if (stream == opening) {
            opening = null;
            pausedUntil = System.nanoTime() + PAUSE_AFTER_REFUSAL;
        } else if (wasReset) {
            shared.unaryWritesUntil = System.nanoTime() + PAUSE_AFTER_RESET;
        }
    }

    private boolean mayOpen(long now) {
        boolean isPaused = now - Loop.later(pausedUntil, shared.unaryWritesUntil) < 0;
        return !isPaused && opening == null && running.size() < MAX_STREAMS;
    }
}
