// Lets concurrent reads of one key share a call, and so a slot at the node and the bytes of the value.
package dev.groupcache.internal;

import io.grpc.Status.Code;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.function.Consumer;

/**
 * A read shares only a call that is sent after it has started (C8). The answer to an earlier one can predate a Remove
 * that the caller knows of, and only the node can tell.
 */
final class SharedReads {
    // This many concurrent reads of a key have a call each.
    private static final int MAX_UNSHARED = 2;
    // How long reads wait for earlier calls of their key, doubled for each of those. They cannot wait until those end:
    // after a Remove, those may hang on a load that they do not need.
    private static final long MIN_DELAY = Loop.millis(5);
    private static final long MAX_DELAY = Loop.millis(100);
    private static final int MAX_DOUBLINGS = 5;

    private final Loop loop;
    private final Consumer<Read> sender;
    private final Map<Key, Calls> keys = new HashMap<>();

    private record Key(String key, Query query) {}

    private static final class Calls {
        private int sent;
        private List<Read> waiting = new ArrayList<>();
        private Future<?> timer;
    }

    SharedReads(Loop loop, Consumer<Read> sender) {
        this.loop = loop;
        this.sender = sender;
    }

    void start(Read read) {
        Key key = new Key(read.keys.get(0), read.query);
        Calls calls = keys.computeIfAbsent(key, unused -> new Calls());
        calls.waiting.add(read);
        if (calls.sent < MAX_UNSHARED) {
            sendWaiting(key, calls);
        } else if (calls.timer == null) {
            long delay = Math.min(MIN_DELAY << Math.min(calls.sent, MAX_DOUBLINGS), MAX_DELAY);
            calls.timer = loop.after(Math.min(delay, read.query.timeout() / 2), () -> sendWaiting(key, calls));
        }
    }

    /** The first read that still waits makes the call, with its own getter. */
    private void sendWaiting(Key key, Calls calls) {
        Loop.cancel(calls.timer);
        calls.timer = null;
        List<Read> reads = calls.waiting;
        calls.waiting = new ArrayList<>();
        reads.removeIf(Read::isDone);
        if (reads.isEmpty()) {
            if (calls.sent == 0) {
                keys.remove(key, calls);
            }
            return;
        }
        calls.sent++;
        Read leader = reads.get(0);
        leader.result().thenAccept(outcomes -> finish(key, calls, reads, outcomes.get(0)));
        sender.accept(leader);
    }

    private void finish(Key key, Calls calls, List<Read> reads, Outcome outcome) {
        calls.sent--;
        List<Read> followers = reads.subList(1, reads.size());
        if (outcome.isForOneCaller()) {
            // Another shared call would again answer only one of them.
            followers.stream().filter(follower -> !follower.isDone()).forEach(sender);
        } else if (!followers.isEmpty() && concernsOnly(reads.get(0), outcome)) {
            calls.waiting.addAll(0, followers);
        } else {
            followers.forEach(follower -> follower.deliver(0, outcome));
        }
        if (calls.waiting.isEmpty()) {
            sendWaiting(key, calls);
        } else {
            // Not at once: a call can fail while it is sent, and many of those would overflow the stack.
            Loop.cancel(calls.timer);
            calls.timer = loop.after(0, () -> sendWaiting(key, calls));
        }
    }

    private static boolean concernsOnly(Read leader, Outcome outcome) {
        Failure failure = outcome.failure();
        if (outcome.origin() == Outcome.Origin.PRIVATE || leader.wasInterrupted()) {
            return true;
        }
        if (failure == null || failure.is(Failure.LOADER_FAILED)) {
            return false;
        }
        // Its deadline was earlier than that of the others.
        boolean ranOutOfTime =
                failure.code() == Code.DEADLINE_EXCEEDED || (failure.is(Failure.NO_ROOM) && leader.loader != null);
        return ranOutOfTime || failure.stage() == Failure.Stage.LOCAL;
    }
}
