//! Flushes a group whose values this node has found to be unreliable.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::peer::PurgeTarget;
use groupcache_group::group::Group;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The pause after a flush that has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Drops this node's entries at once, and then flushes all nodes, until that succeeds or the result is dropped.
///
/// Every node does this, because others may copy values from a node that has not noticed yet.
pub(crate) fn start_flush(group: Arc<Group>, staleness_bound: Duration) -> JoinSet<()> {
    if let Some(group) = group.read_through() {
        group.remove_here(&PurgeTarget::Group);
    }
    let mut task = JoinSet::new();
    task.spawn(flush(group, staleness_bound));
    task
}

async fn flush(group: Arc<Group>, staleness_bound: Duration) {
    // Allow time for the read lease of an unreachable node to expire.
    let timeout = staleness_bound + group.settings().purge_timeout * 4;
    while let Err(error) = group.flush(None, Instant::now() + timeout).await {
        tracing::warn!(group = &*group.settings().name, %error, "outdated values may remain at other nodes");
        sleep(RETRY_INTERVAL).await;
    }
}
