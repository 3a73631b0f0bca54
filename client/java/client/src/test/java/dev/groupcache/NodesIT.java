// The contract with the nodes of this release.
package dev.groupcache;

import dev.groupcache.nodes.TestCluster;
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
}
