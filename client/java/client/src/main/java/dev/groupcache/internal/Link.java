// The messages between the client and one node, whatever carries them.
package dev.groupcache.internal;

import com.google.protobuf.MessageLite;
import groupcache.v1.Cache.StreamRequest;
import groupcache.v1.Cache.StreamResponse;
import groupcache.v1.Session.SessionRequest;
import groupcache.v1.Session.SessionResponse;
import java.io.IOException;
import java.util.function.Consumer;

/** Its methods and callbacks run on the I/O thread, and no callback runs within a method. */
public interface Link {
    /** What gRPC adds to each message. */
    int FRAMING_BYTES = 5;

    /** Opens the link's one Session stream. */
    void open(Listener listener);

    /** Whether the stream takes more without buffering it. {@link Listener#onReady} reports a change. */
    boolean isReady();

    void send(SessionRequest request);

    void halfClose();

    /** Makes a unary call, and returns what cancels it. The callback runs exactly once. */
    Runnable call(Method method, MessageLite request, long timeout, Consumer<Reply> callback);

    /** Opens a stream for writes. */
    Writes openWrites(WritesListener listener);

    /** Fails all streams and calls. */
    void close();

    /** The end of a call. One of the two is null. */
    record Reply(MessageLite response, Failure failure) {}

    /** The events of the Session stream. */
    interface Listener {
        void onResponse(SessionResponse response);

        void onReady();

        /** The other side accepts no new calls. */
        void onGoAway();

        /** {@code wasReset} means that the stream was ended, but not its connection. */
        void onEnd(Failure failure, boolean wasReset);
    }

    /** The client's side of a stream for writes. */
    interface Writes {
        void send(StreamRequest request);

        void halfClose();

        void cancel();
    }

    /** The events of a stream for writes. */
    interface WritesListener {
        /** The response headers have arrived. A stream that is refused only ends. */
        void onAccepted();

        void onResponse(StreamResponse response);

        /** See {@link Listener#onEnd}. */
        void onEnd(Failure failure, boolean wasReset);
    }

    /** Creates links. */
    @FunctionalInterface
    interface Dialer {
        Link dial(Loop loop, Address address, String token) throws IOException;
    }
}
