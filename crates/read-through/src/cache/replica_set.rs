//! The nodes that may have a key without a grant while a restriction lasts (D1). They do not follow later views.

use std::sync::Arc;

use groupcache_cluster::direct::PlacementId;
use groupcache_cluster::view::{Place, View};

/// Which nodes a group wants as the replicas of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replication {
    /// Every member, so that all writes are broadcast.
    Everywhere,
    /// The owner and its failover nodes.
    Owners,
    /// Those, and one member in each zone.
    Zones,
}

/// The replicas of a group's keys.
#[derive(Debug)]
pub struct ReplicaSet {
    /// `None` for a group that is newer than the restriction. It takes no part in direct writes.
    pub placement: Option<PlacementId>,
    /// The view under which the restriction began.
    pub view: Arc<View>,
    /// Whether zone replicas count.
    pub zone_copies: bool,
}

impl ReplicaSet {
    /// The names of the key's replicas, the owner first.
    pub(crate) fn names(&self, key: &[u8]) -> impl Iterator<Item = &str> + use<'_> {
        self.view.replicas(key, self.zone_copies).into_iter().map(|place| self.view.name_of(place))
    }

    pub(crate) fn contains(&self, node: &str, key: &[u8]) -> bool {
        // Most checks are for the owner, which is found without an allocation.
        let is_node = |place: Place<'_>| self.view.name_of(place) == node;
        self.view.owner(key).is_some_and(is_node) || self.names(key).any(|name| name == node)
    }

    pub(crate) fn contains_me(&self, key: &[u8]) -> bool {
        self.contains(self.view.me(), key)
    }
}
