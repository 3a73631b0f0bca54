//! Waits until a node that stops has handed its entries off, and reports if it has not.

use tokio::time::{Instant, timeout_at};

use crate::layout::local_status::Progress;
use crate::node::Node;

/// How many staleness bounds a leaving node waits for a round to become possible. Restarted nodes need one for a lease.
const STUCK_BOUNDS: u32 = 2;

/// Waits until the entries are handed off, or no node can take them.
pub(crate) async fn wait(node: &Node) {
    let max_time_stuck = node.leases.bound() * STUCK_BOUNDS;
    let mut stuck_since = None;
    let is_over = || match node.local.progress() {
        _ if !has_share(node) => true,
        Progress::Settled => true,
        Progress::Changing => {
            stuck_since = None;
            false
        }
        Progress::Stuck(_) => {
            let since = stuck_since.get_or_insert_with(Instant::now);
            !node.local.last_poll().has_handoff_targets || since.elapsed() >= max_time_stuck
        }
    };
    node.wait_until(is_over).await;
}

/// Lets a migration continue until the deadline. Returns the number of entries that other nodes should have taken.
pub(crate) async fn finish(node: &Node, deadline: Instant) -> u64 {
    let is_migrating = || {
        let has_target =
            node.replica.placement().is_some_and(|placement| !placement.layout.target.is_empty());
        has_target && has_share(node) && node.local.progress() == Progress::Changing
    };
    let is_in_time = timeout_at(deadline, node.wait_until(|| !is_migrating())).await.is_ok();
    let entries = node.table.contents().caches.main.entries();
    if entries == 0 || !has_share(node) || !node.local.last_poll().has_handoff_targets {
        return 0;
    }
    let cause = if is_in_time { "the other nodes cannot take them now" } else { "the time for it is over" };
    tracing::warn!(
        group = %node.address,
        entries,
        cause,
        "the handoff is incomplete: entries without a replica on another node are lost"
    );
    entries
}

/// True if the active layout gives this member of a cluster entries.
fn has_share(node: &Node) -> bool {
    let Some(view) = node.router.view().filter(|_| !node.leases.is_standalone()) else { return false };
    node.replica.placement().is_some_and(|placement| placement.layout.uses(view.me()))
}
