// One caller's turn to load a key.
package dev.groupcache;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/**
 * One caller's turn to load a key, while the other callers wait. The rules of a {@link Getter} apply: read the source
 * after you have got the attempt, or use {@link Loaded#readIn}.
 *
 * <p>End it with {@link #complete}, {@link #fail} or {@link #decline}, from any thread. None of them blocks, and only
 * the first counts. An attempt that is never ended makes the other callers wait for the group's load timeout.
 *
 * @param <V> the type of the values
 */
public interface LoadAttempt<V> extends AutoCloseable {
    /**
     * Shares a result. The value is encoded before this returns. Whatever the outcome, the caller may use its result.
     * If its view is refused, the attempt is declined.
     *
     * @throws GroupcacheException if the value cannot be encoded or exceeds 8 MiB; the attempt has then failed
     */
    LoadOutcome complete(Loaded<V> result);

    /** Fails all waiting callers at once with {@link GroupcacheException.Kind#LOADER}. Nothing is cached. */
    void fail(Throwable error);

    /** Passes the turn to the next waiting caller. */
    void decline();

    /** What {@link #complete} would return for a result that is read in this view. It does not end the attempt. */
    LoadOutcome outcomeFor(SourceView view);

    /**
     * Completes when the lookup's call has ended, with the node's answer or its timeout. A result that the node has
     * accepted is cached by then, unless it refreshes a value. It never fails.
     */
    CompletableFuture<Void> answered();

    /** Blocks until {@link #answered} completes or the timeout has passed, even if the thread is interrupted. */
    void awaitAnswer(Duration timeout);

    /**
     * Completes like {@link #answered}, with the value that the group has served to the lookup. Use it after {@link
     * #fail}: it is then the value that was being refreshed, or an expired one within {@code staleIfErrorSeconds}. It
     * is empty if there is none, or the codec cannot decode it.
     */
    default CompletableFuture<Optional<V>> servedValue() {
        return CompletableFuture.completedFuture(Optional.empty());
    }

    /** Whether the result will not be cached; see {@link LoadOutcome#DIRECT}. End such an attempt like any other. */
    boolean isDirect();

    /** If the attempt is direct because no node can serve the key: the client's addresses and the cause, for a log. */
    Optional<String> outage();

    /** Declines the attempt, unless it has ended. */
    @Override
    default void close() {
        decline();
    }
}
