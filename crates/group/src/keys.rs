//! Lists the keys that this node has of a group.
//!
//! Internal: shared between this project's crates, with no stable API.

pub use groupcache_store::cache::{KeyScan, ListedKey};
use thiserror::Error;

use crate::group::Group;
use crate::groups::Groups;

/// The node has entries that it may not serve now. They are outdated, or will be served again later.
#[derive(Clone, Copy, Debug, Error)]
#[error("the node has no read lease, or is not in sync")]
pub struct NotServing;

/// One step of a scan, and the cursor of the next one; `None` at the end.
///
/// # Errors
/// See [`NotServing`].
pub fn step(
    groups: &Groups,
    group: &Group,
    scan: KeyScan<'_>,
) -> Result<(Vec<ListedKey>, Option<u64>), NotServing> {
    let step = match group {
        Group::ReadThrough(group) if groups.leases().serves_now() => {
            Some(scan.step(&group.caches(), groups.leases().second(scan.now), |_, _| true))
        }
        Group::ReadThrough(_) => None,
        Group::KeyValue(group) => group.scan_step(scan),
    };
    match step {
        Some(step) => Ok(step),
        // As in a node that is joining.
        None if group.sizes().bytes() == 0 => Ok((Vec::new(), None)),
        None => Err(NotServing),
    }
}

/// Changes whenever entries may have come from another node, because a scan may have passed their position.
#[must_use]
pub fn revision(groups: &Groups, group: &Group) -> String {
    let version = groups.view().map(|view| view.version().to_string()).unwrap_or_default();
    let layout = group.key_value().map_or(0, |group| group.layout_number());
    format!("{version}/{layout}/{}", group.stats().taken_over)
}
