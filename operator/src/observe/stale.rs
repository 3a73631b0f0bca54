//! Detects when a watch delivers a stale version of a CacheCluster.
//!
//! After writing a status, this process knows that a newer version exists. A watch with a dead connection keeps showing
//! the old object, and a status computed from it would fail with a conflict.

use std::collections::HashMap;

use groupcache_crds::CacheCluster;
use kube::ResourceExt;
use kube::runtime::reflector::ObjectRef;
use parking_lot::Mutex;

use crate::names::Key;

/// The version of each cluster that the watch showed last.
#[derive(Debug, Default)]
pub struct KnownVersions {
    by_key: Mutex<HashMap<Key, KnownVersion>>,
}

#[derive(Debug, Default)]
struct KnownVersion {
    version: Option<String>,
    /// Whether the cluster has changed since.
    has_changed: bool,
}

impl KnownVersions {
    /// Records the version from the watch; returns true if a newer one is known.
    pub fn is_old(&self, cluster: &CacheCluster) -> bool {
        let mut by_key = self.by_key.lock();
        let last = by_key.entry(ObjectRef::from_obj(cluster)).or_default();
        if last.version != cluster.resource_version() {
            *last = KnownVersion { version: cluster.resource_version(), has_changed: false };
        }
        last.has_changed
    }

    /// Records that the cluster has changed since the watch last showed it.
    pub fn mark_changed(&self, key: &Key) {
        if let Some(last) = self.by_key.lock().get_mut(key) {
            last.has_changed = true;
        }
    }

    /// Removes a deleted cluster.
    pub fn forget(&self, key: &Key) {
        self.by_key.lock().remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overwritten_version_is_old_until_the_watch_shows_another() {
        let shown = |version: &str| {
            let mut cluster = CacheCluster::new("c", serde_json::from_str("{}").expect("a spec"));
            cluster.metadata.resource_version = Some(version.into());
            cluster
        };
        let versions = KnownVersions::default();
        let key = Key::new("c");
        assert!(!versions.is_old(&shown("1")));
        versions.mark_changed(&key);
        assert!(versions.is_old(&shown("1")) && versions.is_old(&shown("1")));
        assert!(!versions.is_old(&shown("2")) && !versions.is_old(&shown("2")));
    }
}
