// Adapts to a proxy that limits the size of a request body, and so the bytes that a stream can send.
package dev.groupcache.internal;

/** It infers the limit from resets, which give no reason. */
final class BodyLimit {
    static final String ADVICE =
            "remove the proxy's limit on the size of a request body (in nginx: client_max_body_size 0)";

    static final int NGINX_LIMIT = 1 << 20;
    // What a stream may send beyond the limit before it learns of its reset.
    private static final int MAX_BYTES_IN_FLIGHT = NGINX_LIMIT / 2;
    // The rest is left for the results of getters that still run.
    static final int REPLACE_AFTER_BYTES = NGINX_LIMIT * 3 / 4;
    // A smaller value fits into a new stream.
    private static final int MIN_WITHHELD_BYTES = NGINX_LIMIT - (4 << 10);
    // After these times the client tries again, because the limit may have been raised.
    private static final long REPLACE_STREAMS_FOR = Loop.millis(600_000);
    private static final long WITHHOLD_VALUES_FOR = Loop.millis(60_000);

    private long replaceUntil = System.nanoTime();
    private long withholdUntil = System.nanoTime();
    private int withheldBytes = Integer.MAX_VALUE;

    /** Whether a stream should be replaced before it is cut, which would end its loads. */
    boolean isNear(long sentBytes) {
        return sentBytes >= REPLACE_AFTER_BYTES && Loop.until(replaceUntil) > 0;
    }

    /** False for a value that would cut one stream after another. */
    boolean allows(int valueBytes) {
        return valueBytes < withheldBytes || Loop.until(withholdUntil) <= 0;
    }

    /** Takes the bytes that a stream has sent, and the size of its largest unanswered value. */
    void recordReset(long sentBytes, int valueBytes) {
        if (sentBytes < NGINX_LIMIT) {
            return;
        }
        if (sentBytes < NGINX_LIMIT + MAX_BYTES_IN_FLIGHT) {
            replaceUntil = System.nanoTime() + REPLACE_STREAMS_FOR;
        }
        // A stream that has carried twice as much would have had room for the value at its start.
        if (valueBytes < MIN_WITHHELD_BYTES || sentBytes >= 2L * valueBytes) {
            return;
        }
        withheldBytes = valueBytes;
        withholdUntil = System.nanoTime() + WITHHOLD_VALUES_FOR;
        String message = "a value of " + valueBytes + " bytes is not cached, because a proxy has reset its stream: ";
        Loop.LOG.log(System.Logger.Level.WARNING, message + ADVICE);
    }
}
