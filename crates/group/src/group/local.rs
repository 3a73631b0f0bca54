//! Node-local Set and Remove, for Go processes, which call every node themselves.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_store::value::Key;

use crate::group::{Group, is_mine};
use groupcache_cluster::peer::PurgeTarget;

impl Group {
    /// Purges keys on this node only, including results that are still in flight.
    pub fn remove_here(self: &Arc<Self>, keys: Vec<Key>) {
        self.purge(&PurgeTarget::Keys(keys.into()), self.settings().purge_timeout, None, false);
    }

    /// Replaces a value on this node only. Returns whether it is cached. The group's TTL applies if it is shorter than
    /// `ttl`.
    ///
    /// A node that does not own the key only drops it, because peers would neither fetch nor purge it here.
    pub fn set_here(self: &Arc<Self>, key: &Key, value: Bytes, ttl: Option<Duration>) -> bool {
        let what = PurgeTarget::Keys(Arc::from([key.clone()]));
        let generation = self.purge(&what, self.settings().purge_timeout, None, true);
        let owns = self.view().is_some_and(|view| is_mine(&view, key));
        owns && self.fits(value.len()) && {
            let entry = self.new_entry(key, value, ttl, None);
            self.store(key, &entry, generation).unwrap_or(false)
        }
    }
}
