//! What a Set needs to know of its purges in order to store its value.

use std::sync::Arc;

use groupcache_cluster::view::View;

use crate::cache::LocalCache;
use crate::invalidation::remove::direct::Route;

/// The result of a Set's purges at the nodes.
pub(crate) struct SetPurge {
    /// The newest view that they have used.
    pub(crate) view: Arc<View>,
    /// What the purge has returned at the key's owner in that view; `None` if it has not reached the owner.
    pub(crate) generation: Option<u64>,
    /// True if they have waited for other writes or for an unreachable node.
    pub(crate) was_delayed: bool,
    /// Set if they have reached only the key's replicas.
    pub(super) route: Option<Route>,
}

impl SetPurge {
    pub(crate) fn is_direct(&self) -> bool {
        self.route.is_some()
    }

    /// True if direct writes have ended since. A node that was skipped may then copy the key without a mark.
    pub(crate) fn is_outdated(&self, cache: &LocalCache) -> bool {
        self.route.as_ref().is_some_and(|route| !route.is_valid(cache))
    }
}
