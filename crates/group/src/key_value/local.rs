//! Reads and changes the entries of this node only, outside the write protocol.
//!
//! Nodes never change a key-value group in this way, but the public methods of a group allow it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::simulation::USES_BLOCKING_THREADS;
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::Place;
use groupcache_read_through::{TooManyChanges, leading_items, most_recently_used};
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;

use crate::key_value::{CacheKind, KeyValueGroup};

impl KeyValueGroup {
    /// The key's entry in the main cache, if this node may serve it to peers (K6).
    pub(crate) fn held_item(&self, key: &[u8]) -> Option<Item> {
        let (now, state) = (self.leases.clock().now(), self.state.load());
        state.may_serve_to(Origin::Peer, now).then(|| state.caches.main.peek(key, now))?
    }

    /// The entries for as many leading keys as fit into one response; `None` if this node may not serve them.
    pub(crate) fn held_items(&self, keys: &[Key]) -> Option<Vec<Option<Item>>> {
        let serves = self.state.load().may_serve_to(Origin::Peer, self.leases.clock().now());
        serves.then(|| leading_items(keys, |key| self.held_item(key)))
    }

    /// Up to `limit` keys in the main cache that `owner` owns; `None` if this node may not serve them.
    pub(crate) async fn keys_owned_by(&self, owner: &str, limit: usize) -> Option<Vec<Key>> {
        let permit = self.list_permits.clone().acquire_owned().await.ok()?;
        let state = self.state.load_full();
        let view =
            state.view.clone().filter(|_| state.may_serve_to(Origin::Peer, self.leases.clock().now()))?;
        let owner = owner.to_owned();
        let list = move || {
            let _permit = permit;
            most_recently_used(&state.caches.main, &view, &owner, limit)
        };
        if USES_BLOCKING_THREADS { tokio::task::spawn_blocking(list).await.ok() } else { Some(list()) }
    }

    /// Drops keys on this node. Returns the number for [`KeyValueGroup::store_item`] if there is one key, else 0.
    pub(crate) fn purge(&self, what: &PurgeTarget, window: Duration) -> u64 {
        let mut purges = self.local_purges.lock();
        *purges += 1;
        match what {
            PurgeTarget::Group => {
                let _guard = self.update_lock.lock();
                self.drop_everything();
                self.counters.add(Count::Flushes);
            }
            PurgeTarget::Matching(_) => {}
            PurgeTarget::Keys(keys) => {
                keys.iter().for_each(|key| self.state.load().caches.remove(key.as_bytes()));
                self.counters.add_many(Count::PurgedKeys, keys.len() as u64);
            }
        }
        self.notify_listeners(what, window);
        if matches!(what, PurgeTarget::Keys(keys) if keys.len() == 1) { *purges } else { 0 }
    }

    /// Stores a value after the purge with this number. Purges are not recorded by key, so it fails after any other.
    pub(crate) fn store_item(&self, key: &Key, item: &Item, purge: u64) -> Result<bool, TooManyChanges> {
        let purges = self.local_purges.lock();
        if *purges != purge {
            return Err(TooManyChanges);
        }
        self.insert_here(key, item);
        Ok(true)
    }

    /// Drops a key, and stores the value if this node owns the key. Returns whether it did.
    pub(crate) fn set_here(&self, key: &Key, value: Bytes, ttl: Option<Duration>) -> bool {
        self.purge(&PurgeTarget::Keys(Arc::from([key.clone()])), self.window());
        let owns =
            self.view().is_some_and(|view| !matches!(view.owner(key.as_bytes()), Some(Place::Peer(_))));
        let stores = owns && value.len() <= self.settings().max_value_bytes;
        if stores {
            self.insert_here(key, &self.new_entry(value, ttl).into());
        }
        stores
    }

    fn insert_here(&self, key: &Key, item: &Item) {
        let now = self.leases.clock().now();
        self.update_in_order(&self.engine, CacheKind::Main, key, Some(item), now, |_, state, prepared| {
            state.caches.remove(key.as_bytes());
            if let Some(prepared) = prepared.filter(|_| state.serves(now)) {
                state.caches.main.insert(prepared, now);
            }
        });
    }
}
