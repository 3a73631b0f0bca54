// A cluster in memory, for unit tests.
package dev.groupcache;

import dev.groupcache.internal.fake.FakeNode;
import java.time.Duration;
import java.util.Set;

/**
 * A cluster in memory, for unit tests. Its clients are the real ones, but use no network.
 *
 * <p>Every group exists, has {@code loader: Caller} without a TTL or a load timeout, and also allows atomic operations.
 * Concurrent misses share one load, and a removal keeps a running load from being cached. It does not cache "not
 * found", lends nothing to near caches, and ignores source versions and size limits.
 */
public final class FakeCluster {
    private final FakeNode node = new FakeNode();

    /** Creates an empty cluster. */
    public FakeCluster() {}

    /** Returns another client, as of another process. Close it after the test. */
    public GroupcacheClient newClient() {
        // The address is never connected to.
        return newClient(GroupcacheClient.builder("127.0.0.1"));
    }

    GroupcacheClient newClient(GroupcacheClient.Builder settings) {
        GroupcacheClient client = settings.build(node);
        client.awaitReady(Duration.ofMinutes(1));
        return client;
    }

    /** While it is not available, all calls fail with {@link GroupcacheException.Kind#UNAVAILABLE}, or fall back. */
    public void setAvailable(boolean isAvailable) {
        node.setAvailable(isAvailable);
    }

    /** Advances the clock on which values expire. It stands still otherwise. */
    public void advance(Duration time) {
        node.advance(time.toMillis());
    }

    /** Returns the keys that a group has cached. */
    public Set<String> keys(String group) {
        return node.keys(group);
    }
}
