// The contract with nodes of release 0.5, which cannot check views.
package dev.groupcache;

import dev.groupcache.nodes.TestCluster;
import org.junit.jupiter.api.Tag;

@Tag("oldest-release")
class OldestReleaseIT extends NodeContract {
    @Override
    TestCluster startCluster() {
        return TestCluster.startOldestRelease(NODES, GROUPS);
    }

    @Override
    LoadOutcome refusalOfViews() {
        return LoadOutcome.VIEW_UNSUPPORTED;
    }
}
