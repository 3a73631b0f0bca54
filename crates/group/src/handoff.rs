//! The handoff of all groups of a node.
//!
//! Internal: shared between this project's crates, with no stable API.

use futures::future::join_all;
use groupcache_cluster::peer::{Call, PeerError};
use tokio::time::Instant;

use crate::groups::Groups;

pub use groupcache_cluster::handoff::{Cursor, OfferedKey, Page, PageRequest, Progress};

/// Lists the next keys for the node `receiver`. If that has a newer view, this node should adopt it first.
///
/// # Errors
/// If the two nodes have different rings, or this one an older configuration.
pub async fn list_page(groups: &Groups, receiver: &str, call: Call<PageRequest>) -> Result<Page, PeerError> {
    // The entries may be from a loader that the receiver has replaced.
    if groups.version() < call.version {
        return Err(PeerError::Refused("node has an older snapshot; retry later".into()));
    }
    match groups.get(&call.group).as_ref().and_then(|group| group.read_through()) {
        Some(group) => group.handoff_source().list_page(receiver, call.request).await,
        None => Ok(Page::default()),
    }
}

/// Waits for the key-value groups whose entries are still moving. Returns how many entries were not handed off, of
/// which each group also warns.
pub async fn finish_migrations(groups: &Groups, deadline: Instant) -> u64 {
    let groups = groups.all();
    let engines = groups.iter().filter_map(|group| group.key_value());
    join_all(engines.map(|engine| engine.finish_handoff(deadline))).await.into_iter().sum()
}

/// How far the latest handoff to this node has come.
#[must_use]
pub fn progress(groups: &Groups) -> Progress {
    let mut sum = Progress::default();
    for group in groups.all().iter().filter_map(|group| group.read_through()) {
        let progress = group.handoff().progress();
        sum.offered += progress.offered;
        sum.pending += progress.pending;
        sum.left_behind += progress.left_behind;
    }
    sum
}

/// Waits until the new owners have copied the entries of this Draining node, or have stopped asking for them.
pub async fn wait_for_receivers(groups: &Groups, deadline: Instant) {
    let groups = groups.all();
    let groups = groups.iter().filter_map(|group| group.read_through());
    join_all(groups.map(|group| group.handoff_source().wait_for_receivers(deadline))).await;
}
