// One CacheService.Stream, and the writes on it.
package dev.groupcache.internal;

import groupcache.v1.Cache.StreamRequest;
import groupcache.v1.Cache.StreamResponse;
import io.grpc.Status.Code;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.function.Consumer;

/** A write on it cannot be canceled. It counts until it is answered, and its expiry protects later ones (A1, A4). */
final class WriteStream implements Link.WritesListener {
    // A node stops reading a stream at 256 calls.
    private static final int MAX_PENDING = 200;
    // What the node has not read takes from the connection's flow-control window, which reads need too.
    private static final int MAX_PENDING_BYTES = 128 << 10;
    // A node that is short of memory stops reading earlier. A busy one still answers within this time.
    private static final long STALL_TIME = Loop.millis(500);

    // The writes on a cut stream have an unknown outcome, so a stream ends within the default limits of proxies: 1 MiB
    // in nginx, and 15 s in Envoy, of which its last write may need 10 s. Its successor is opened a little earlier.
    private static final int MAX_BYTES = BodyLimit.NGINX_LIMIT / 16 * 15;
    private static final long MAX_AGE = Loop.millis(4000);
    private static final long RENEWAL_AGE = Loop.millis(3000);
    // Nodes answer within 30 s. But behind a proxy, a stream can lead to a hung node that the probes do not reach.
    private static final long LAST_ANSWER_TIMEOUT = Loop.millis(35_000);

    // With these words, a node says that it has not started the calls that it has not answered.
    private static final String NODE_IS_CLOSING = "open another stream";

    private final Loop loop;
    private final Observer observer;
    private final Link.Writes link;
    private final long opened = System.nanoTime();
    private final Map<Long, Call> pending = new HashMap<>();
    private Future<?> timer;
    private boolean isClosing;
    private long lastId;
    private int pendingBytes;
    private int sentBytes;
    // Whether a write was sent after the last answer, and when the first of those was.
    private boolean isSilent;
    private long silentSince;

    interface Observer {
        void onAccepted(WriteStream stream);

        /** Its unanswered writes fail afterwards. */
        void onEnd(WriteStream stream, boolean wasReset);
    }

    private record Call(int bytes, Consumer<Link.Reply> callback) {}

    WriteStream(Loop loop, Link link, Observer observer) {
        this.loop = loop;
        this.observer = observer;
        this.link = link.openWrites(this);
        this.timer = loop.after(MAX_AGE, this::drain);
    }

    /** False if a write might have to wait for others. */
    boolean hasRoom(long now) {
        boolean isFull = pending.size() >= MAX_PENDING || pendingBytes >= MAX_PENDING_BYTES || sentBytes >= MAX_BYTES;
        boolean isStalled = isSilent && now - silentSince >= STALL_TIME;
        return !isClosing && !isFull && !isStalled;
    }

    boolean needsSuccessor(long now) {
        return isClosing || sentBytes >= BodyLimit.REPLACE_AFTER_BYTES || now - opened >= RENEWAL_AGE;
    }

    boolean isIdle() {
        return pending.isEmpty();
    }

    /** The callback runs exactly once. */
    void call(StreamRequest.Builder call, long deadline, Consumer<Link.Reply> callback) {
        long now = System.nanoTime();
        lastId++;
        StreamRequest request = call.setId(lastId)
                .setDeadlineMs(Loop.timeoutMillis(deadline - now))
                .build();
        int bytes = Link.FRAMING_BYTES + request.getSerializedSize();
        pending.put(lastId, new Call(bytes, callback));
        pendingBytes += bytes;
        sentBytes += bytes;
        if (!isSilent) {
            isSilent = true;
            silentSince = now;
        }
        link.send(request);
    }

    /** Lets the node end the stream after its last answer. */
    void drain() {
        if (!isClosing) {
            isClosing = true;
            link.halfClose();
            Loop.cancel(timer);
            timer = loop.after(LAST_ANSWER_TIMEOUT, link::cancel);
        }
    }

    @Override
    public void onAccepted() {
        observer.onAccepted(this);
    }

    @Override
    public void onResponse(StreamResponse response) {
        isSilent = false;
        Call call = pending.remove(response.getId());
        if (call != null) {
            pendingBytes -= call.bytes;
            call.callback.accept(replyOf(response));
        }
    }

    @Override
    public void onEnd(Failure failure, boolean wasReset) {
        isClosing = true;
        Loop.cancel(timer);
        observer.onEnd(this, wasReset);
        Link.Reply reply = new Link.Reply(null, ofUnanswered(failure));
        List<Call> unanswered = List.copyOf(pending.values());
        pending.clear();
        unanswered.forEach(call -> call.callback.accept(reply));
    }

    private static Link.Reply replyOf(StreamResponse response) {
        return switch (response.getAnswerCase()) {
            case SET -> new Link.Reply(response.getSet(), null);
            case REMOVE -> new Link.Reply(response.getRemove(), null);
            case REMOVE_MANY -> new Link.Reply(response.getRemoveMany(), null);
            case FAILURE -> new Link.Reply(null, Failure.of(response.getFailure()));
            default -> new Link.Reply(null, Failure.INCOMPLETE);
        };
    }

    private static Failure ofUnanswered(Failure end) {
        if (end.code() == Code.UNAVAILABLE && end.message().contains(NODE_IS_CLOSING)) {
            return Failure.RETIRED;
        }
        if (end.is(Failure.NO_ROOM)) {
            // The node had no memory for a message, and has answered all before it.
            return Failure.NOT_STREAMED;
        }
        // Whatever else the status says about the stream, its writes may have been applied, or may still arrive.
        return new Failure(Code.UNAVAILABLE, "", end.message(), 0, Failure.Stage.SENT);
    }
}
