//! A group's part in direct writes, as its node sees it.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::peer::PurgeTarget;

use crate::cache::LocalCache;
use crate::cache::replica_set::{ReplicaSet, Replication};
use crate::direct::restrict;

/// Which nodes may cache the keys of one group.
pub struct GroupReplicas {
    cache: Arc<LocalCache>,
}

impl GroupReplicas {
    pub(crate) fn new(cache: Arc<LocalCache>) -> Self {
        GroupReplicas { cache }
    }

    /// True if the group keeps a copy of each key in every zone that reads it.
    #[must_use]
    pub fn has_zone_copies(&self) -> bool {
        self.cache.state.load().has_zone_copies()
    }

    /// Which nodes the group wants as the replicas of a key.
    #[must_use]
    pub fn replication(&self) -> Replication {
        self.cache.state.load().replication()
    }

    /// The setting because of which all writes of the group go to all members, if there is one.
    #[must_use]
    pub fn broadcast_setting(&self) -> Option<&'static str> {
        self.cache.state.load().broadcast_setting()
    }

    /// From now on, caches the keys of other replicas only under grants (D2); with `None`, any key again.
    pub fn set_restriction(&self, replicas: Option<ReplicaSet>) {
        self.cache.set_restriction(replicas.map(Arc::new));
    }

    /// Drops the entries and loans that the restriction forbids.
    pub fn drop_foreign_entries(&self) -> impl Future<Output = ()> + Send + use<> {
        restrict::drop_foreign_entries(self.cache.clone())
    }

    /// Marks a key, before a peer that asks for a grant reads it (D2).
    pub fn mark(&self, key: &[u8]) {
        self.cache.mark(key);
    }

    /// Tells purge listeners to forget all keys of the group, because they may have missed direct writes.
    pub fn flush_listeners(&self) {
        if self.cache.state.load().restriction.is_some() {
            self.cache.notify_listeners(&PurgeTarget::Group, Duration::ZERO);
        }
    }
}
