//! Reads and changes the entries of this node only, outside the write protocol.
//!
//! Nodes never change a key-value group in this way, but the public methods of a group allow it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::expiry::expiry_time;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::simulation::uses_blocking_threads;
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::Place;
use groupcache_read_through::{TooManyChanges, leading_items, most_recently_used};
use groupcache_store::metadata::Item;
use groupcache_store::value::{Entry, Key, Outcome};

use crate::key_value::KeyValue;

/// The entries for as many leading keys as fit into one response; `None` if this node may not serve them.
pub(crate) fn held_items(group: &KeyValue, keys: &[Key]) -> Option<Vec<Option<Item>>> {
    group.leases.serves_now().then(|| leading_items(keys, |key| group.held_item(key)))
}

/// Up to `limit` keys in the main cache that `owner` owns; `None` if this node may not serve them.
pub(crate) async fn keys_owned_by(group: &KeyValue, owner: &str, limit: usize) -> Option<Vec<Key>> {
    let view = group.view().filter(|_| group.leases.serves_now())?;
    let caches = group.engine.caches();
    let owner = owner.to_owned();
    let list = move || most_recently_used(&caches.main, &view, &owner, limit);
    if uses_blocking_threads() { tokio::task::spawn_blocking(list).await.ok() } else { Some(list()) }
}

/// Drops keys on this node. Returns the number for [`store_item`] if there is one key, else 0.
pub(crate) fn purge(group: &KeyValue, what: &PurgeTarget) -> u64 {
    let mut purges = group.local_purges.lock();
    *purges += 1;
    match what {
        PurgeTarget::Keys(keys) => {
            keys.iter().for_each(|key| group.engine.write_here(key, None));
            group.counters.add_many(Count::PurgedKeys, keys.len() as u64);
        }
        PurgeTarget::Matching(_) => {}
        PurgeTarget::Group => {
            group.engine.clear_here();
            group.counters.add(Count::Flushes);
        }
    }
    if matches!(what, PurgeTarget::Keys(keys) if keys.len() == 1) { *purges } else { 0 }
}

/// Stores a value after the purge with this number. Purges are not recorded by key, so it fails after any other.
pub(crate) fn store_item(
    group: &KeyValue,
    key: &Key,
    item: &Item,
    purge: u64,
) -> Result<bool, TooManyChanges> {
    let purges = group.local_purges.lock();
    if *purges != purge {
        return Err(TooManyChanges);
    }
    Ok(group.engine.store_here(key, item.clone()))
}

/// Drops a key, and stores the value if this node owns the key. Returns whether it did.
pub(crate) fn set_here(group: &KeyValue, key: &Key, value: Bytes, ttl: Option<Duration>) -> bool {
    purge(group, &PurgeTarget::Keys(Arc::from([key.clone()])));
    let settings = group.settings();
    let now = group.leases.clock().now();
    let owns = group.view().is_some_and(|view| !matches!(view.owner(key.as_bytes()), Some(Place::Peer(_))));
    if !owns || value.len() > settings.max_value_bytes {
        return false;
    }
    let expires = expiry_time(now, [settings.ttl, ttl, None], 0);
    let entry = Entry { outcome: Outcome::Value(value), loaded: now, expires, source_version: None };
    group.engine.store_here(key, entry.into())
}
