// What the tests use to make calls, and to wait for their results.
package dev.groupcache;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchThrowable;

import dev.groupcache.GroupcacheException.Kind;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.assertj.core.api.ThrowableAssert.ThrowingCallable;
import org.awaitility.Awaitility;
import org.awaitility.core.ConditionFactory;

final class Calls {
    /** Only a failing test waits this long. */
    static final Duration LIMIT = Duration.ofSeconds(120);

    private Calls() {}

    static GroupcacheClient.Builder patient(String addresses) {
        return GroupcacheClient.builder(addresses).zone("").readTimeout(LIMIT).writeTimeout(LIMIT);
    }

    static ConditionFactory eventually() {
        return Awaitility.await()
                .atMost(LIMIT)
                .pollDelay(Duration.ZERO)
                .pollInterval(Duration.ofMillis(20))
                .pollInSameThread();
    }

    static <T> T resultOf(CompletableFuture<T> future) {
        return future.copy().orTimeout(LIMIT.toSeconds(), TimeUnit.SECONDS).join();
    }

    static <T> T next(BlockingQueue<T> queue) {
        try {
            T item = queue.poll(LIMIT.toSeconds(), TimeUnit.SECONDS);
            assertThat(item).as("the next item").isNotNull();
            return item;
        } catch (InterruptedException e) {
            throw new AssertionError(e);
        }
    }

    static <V> LoadAttempt<V> attemptOf(Lookup<V> lookup) {
        assertThat(lookup).isInstanceOf(Lookup.Load.class);
        return ((Lookup.Load<V>) lookup).attempt();
    }

    static GroupcacheException failsWith(Kind kind, ThrowingCallable call) {
        Throwable thrown = catchThrowable(call);
        Throwable failure = thrown instanceof CompletionException ? thrown.getCause() : thrown;
        assertThat(failure).isInstanceOf(GroupcacheException.class).hasFieldOrPropertyWithValue("kind", kind);
        return (GroupcacheException) failure;
    }

    static List<String> numbered(String prefix, int count) {
        return IntStream.range(0, count).mapToObj(number -> prefix + number).toList();
    }

    /** Waits until the client has all nodes, and they cache what is loaded. */
    static void awaitCaching(GroupcacheClient client, int nodes, String name) {
        eventually().until(() -> client.stats().connections() == nodes);
        Group<String> group = client.group(name, Codec.string());
        eventually().ignoreException(GroupcacheException.class).until(() -> {
            long before = group.stats().hits();
            numbered("warm", 30).forEach(key -> group.getOrLoad(key, Loaded::of));
            return group.stats().hits() - before == 30;
        });
    }
}
