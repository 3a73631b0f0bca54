// An application works with the oldest supported nodes.
package dev.groupcache.spring;

import static dev.groupcache.spring.Waiting.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import dev.groupcache.nodes.TestCluster;
import dev.groupcache.spring.shop.Shop;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

@Tag("oldest-release")
class OldestReleaseIT {
    @Test
    void nodesOfTheOldestReleaseCacheOnlyOutsideUnitsOfWork() {
        try (TestCluster cluster = TestCluster.startOldestRelease(1, Deployment.GROUPS);
                Shop shop = new Shop(cluster.addresses())) {
            Deployment.awaitCaching(shop);
            assertThat(shop.inRequest(() -> shop.methods().get(1, () -> "request")))
                    .isEqualTo("request");
            assertThat(shop.inTransaction(() -> shop.methods().get(1, () -> "transaction")))
                    .isEqualTo("transaction");
            eventually().until(() -> shop.count("cache.uncached", "a") == 2);
            assertThat(shop.methods().conditional(1, () -> "unwanted")).isEqualTo("unwanted");
            assertThat(shop.methods().get(1, () -> "plain")).isEqualTo("plain");
            assertThat(shop.inTransaction(() -> shop.methods().get(1, () -> "again")))
                    .isEqualTo("plain");
        }
    }
}
