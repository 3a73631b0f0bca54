//! Recovers memberships that are missing because the ledger was deleted or restored from an older copy.
//!
//! Such memberships are still in effect, because nodes hold leases under them. The next version therefore continues
//! from the newest membership of any node, and lists it as a previous membership until it has settled.

use groupcache_proto::cluster::SignedSnapshot;

use crate::ledger::{Ledger, is_acceptable};

/// The newest valid membership that a node of this cluster has adopted, if it is newer than the ledger.
#[must_use]
pub fn recovered<'a>(
    ledger: Option<&Ledger>,
    cluster_uid: &str,
    in_force: impl IntoIterator<Item = &'a SignedSnapshot>,
) -> Option<Ledger> {
    let valid = in_force.into_iter().filter_map(|signed| Ledger::from_signed(signed, None, None).ok());
    valid
        .filter(|node| node.snapshot.cluster_uid() == cluster_uid && is_acceptable(node.version()))
        .filter(|node| ledger.is_none_or(|ledger| ledger.version() < node.version()))
        .max_by_key(Ledger::version)
}

#[cfg(test)]
mod tests;
