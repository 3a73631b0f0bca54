//! The result of one round of a Remove.

use std::collections::{BTreeMap, BTreeSet};

use groupcache_cluster::failure::NodeFailure;

/// The result of a round.
pub(super) struct Round {
    /// The nodes that acknowledged in time.
    pub(super) acknowledged: BTreeSet<String>,
    /// Why the other nodes did not acknowledge.
    pub(super) reasons: BTreeMap<String, String>,
    /// The nodes that each voter has fenced.
    pub(super) confirmed: BTreeMap<String, Vec<String>>,
    /// The members that must acknowledge.
    pub(super) required: BTreeSet<String>,
    /// Set if a member knows a newer membership, which this node could not adopt in time.
    pub(super) newer_membership: Option<NodeFailure>,
    /// True if this node was paused during the round, so that missing answers say nothing about the other nodes.
    pub(super) was_paused: bool,
    /// True if the round ended before its deadline, although members that are presumed absent may not have answered.
    pub(super) ended_early: bool,
    /// True if members are no longer required, because the voters have found them without a lease (R8).
    pub(super) has_skipped: bool,
}

impl Round {
    /// True if all required members have acknowledged.
    pub(super) fn is_complete(&self) -> bool {
        self.newer_membership.is_none() && self.required.is_subset(&self.acknowledged)
    }

    /// The required members that have not acknowledged.
    pub(super) fn missing(&self) -> BTreeSet<String> {
        self.required.difference(&self.acknowledged).cloned().collect()
    }

    /// True if the voter has confirmed that all these nodes are fenced.
    pub(super) fn confirms(&self, voter: &str, unreachable: &BTreeSet<String>) -> bool {
        self.confirmed.get(voter).is_some_and(|fenced| unreachable.iter().all(|node| fenced.contains(node)))
    }

    /// The nodes that did not acknowledge, with the reasons of this round and of those `before`.
    pub(super) fn failures(&self, before: &BTreeMap<String, String>) -> Vec<NodeFailure> {
        let mut reasons = before.clone();
        reasons.extend(self.reasons.clone());
        reasons.retain(|node, _| !self.acknowledged.contains(node));
        let failure = |(node, reason)| NodeFailure { node, reason };
        self.newer_membership.iter().cloned().chain(reasons.into_iter().map(failure)).collect()
    }
}
