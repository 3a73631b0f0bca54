//! The two kinds of group, and the calls that a node's own code makes to either: writes, configuration and peers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{Origin, Served};
use groupcache_cluster::failure::{RemoveError, SetError};
use groupcache_cluster::leases::Entries;
use groupcache_cluster::loader::Loader;
use groupcache_cluster::purges::PurgeNotifier;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_key_value::results::Removed;
use groupcache_key_value::{Engine, LeaseEnd};
use groupcache_read_through::{ReadThrough, StoreError};
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::value::Key;

use crate::key_value::{KeyValue, local};

/// The implementation of a group. Its kind never changes.
pub(crate) enum Kind {
    ReadThrough(Arc<ReadThrough>),
    KeyValue(Arc<KeyValue>),
}

/// Evaluates the same expression for either kind of group.
macro_rules! either {
    ($kind:expr, $group:ident => $call:expr) => {
        match $kind {
            $crate::kind::Kind::ReadThrough($group) => $call,
            $crate::kind::Kind::KeyValue($group) => $call,
        }
    };
}
pub(crate) use either;

impl Kind {
    pub(crate) fn read_through(&self) -> Option<&Arc<ReadThrough>> {
        match self {
            Kind::ReadThrough(group) => Some(group),
            Kind::KeyValue(_) => None,
        }
    }

    pub(crate) fn key_value(&self) -> Option<&Arc<KeyValue>> {
        match self {
            Kind::ReadThrough(_) => None,
            Kind::KeyValue(group) => Some(group),
        }
    }

    pub(crate) fn engine(&self) -> Option<&Engine> {
        self.key_value().map(|group| &group.engine)
    }

    /// True if a group with these settings and this loader would be of the same kind.
    pub(crate) fn is_same(&self, settings: &Settings, loader: &dyn Loader) -> bool {
        let present = either!(self, group => group.settings());
        (present.mode, present.copies) == (settings.mode, settings.copies)
            && self.key_value().is_none() == loader.knows_values()
    }

    pub(crate) async fn set(
        &self,
        key: Key,
        value: Bytes,
        metadata: Metadata,
        ttl: Option<Duration>,
        source_version: Option<u64>,
        deadlines: WriteDeadlines,
    ) -> Result<(), SetError> {
        match self {
            // Boxed, because this future is much larger than the other, and callers move it several times.
            Kind::ReadThrough(group) => {
                Box::pin(group.set_with_metadata(key, value, metadata, ttl, source_version, deadlines)).await
            }
            Kind::KeyValue(group) => group.engine.set(&key, value, metadata, ttl, deadlines).await,
        }
    }

    /// In a read-through group every key counts as existing, and the attempt does not expire: a late invalidation only
    /// causes a load.
    pub(crate) async fn remove(
        &self,
        keys: Vec<Key>,
        source_version: Option<u64>,
        deadlines: WriteDeadlines,
    ) -> Result<Removed, RemoveError> {
        match self {
            Kind::ReadThrough(group) => {
                let existed = keys.len();
                group.remove(keys, source_version, deadlines.call).await?;
                Ok(Removed { existed, skipped: Vec::new() })
            }
            Kind::KeyValue(group) => group.remove(&keys, deadlines).await,
        }
    }

    pub(crate) async fn flush(
        &self,
        source_version: Option<u64>,
        deadlines: WriteDeadlines,
    ) -> Result<(), RemoveError> {
        match self {
            Kind::ReadThrough(group) => group.flush(source_version, deadlines.call).await,
            Kind::KeyValue(group) => group.flush(deadlines).await,
        }
    }

    /// Sets the notifier for later purges.
    pub(crate) fn set_notifier(&self, notifier: PurgeNotifier) {
        either!(self, group => group.set_notifier(notifier));
    }

    /// Stops serving because the lease has expired (S1).
    pub(crate) fn on_lease_expiry(&self, end: LeaseEnd) {
        match self {
            Kind::ReadThrough(group) => group.on_lease_expiry(),
            Kind::KeyValue(group) => group.engine.on_lease_expiry(end),
        }
    }

    /// Ends a suspension just before a new lease takes effect. A key-value group has its own way back (L2).
    pub(crate) fn regain(&self, entries: Entries) {
        match self {
            Kind::ReadThrough(group) => group.regain(entries),
            Kind::KeyValue(group) => group.regain(),
        }
    }

    /// Empties a group that was removed from the configuration.
    pub(crate) fn retire(&self) {
        either!(self, group => group.retire());
    }

    /// The key's entry in the main cache, if this node may serve it to peers (K6).
    pub(crate) fn held_item(&self, key: &[u8]) -> Option<Item> {
        either!(self, group => group.held_item(key))
    }

    /// Answers from the cache without counting a Get.
    pub(crate) fn serve_again(&self, key: &[u8], origin: Origin) -> Option<Served> {
        match self {
            Kind::ReadThrough(group) => group.serve_again(key, origin),
            Kind::KeyValue(_) => self.engine()?.serve_again(key, origin),
        }
    }

    /// The entries for as many leading keys as fit into one response; `None` if this node may not serve them.
    pub(crate) fn held_items(&self, keys: &[Key]) -> Option<Vec<Option<Item>>> {
        match self {
            Kind::ReadThrough(group) => group.held_items(keys),
            Kind::KeyValue(group) => local::held_items(group, keys),
        }
    }

    /// Stores the value of a Set, unless the key has been purged since `generation`.
    pub(crate) fn store_item(
        &self,
        key: &Key,
        item: &Item,
        generation: u64,
        is_direct: bool,
    ) -> Result<bool, StoreError> {
        match self {
            Kind::ReadThrough(group) => group.store_item(key, item, generation, is_direct),
            Kind::KeyValue(group) => Ok(local::store_item(group, key, item, generation)?),
        }
    }
}
