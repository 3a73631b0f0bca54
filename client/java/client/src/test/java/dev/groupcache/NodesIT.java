// The contract with the nodes of this release.
package dev.groupcache;

import static dev.groupcache.Calls.eventually;
import static dev.groupcache.Calls.failsWith;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.GroupcacheException.Kind;
import dev.groupcache.nodes.Relay;
import dev.groupcache.nodes.TestCluster;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;

class NodesIT extends NodeContract {
    @Override
    TestCluster startCluster() {
        return TestCluster.start(NODES, GROUPS);
    }

    @Test
    void aResultFromARecentViewIsCached() {
        checkThatARecentViewIsCached();
    }

    @Test
    void aWriteWaitsForAConnectionAfterReadsHaveGivenUp() {
        try (Relay relay = new Relay(cluster.address(0));
                GroupcacheClient cutOff = Calls.patient(relay.address()).build()) {
            cutOff.awaitReady(Calls.LIMIT);
            Group<String> writer = cutOff.group("rows", Codec.string());
            relay.cut();
            eventually().until(() -> cutOff.stats().connections() == 0);
            CompletableFuture<Void> removal = writer.removeAsync("key");
            failsWith(Kind.UNAVAILABLE, () -> writer.get("key"));
            relay.restore();
            assertThat(removal).succeedsWithin(Calls.LIMIT);
        }
    }
}
