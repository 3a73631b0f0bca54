//! The sending side of handoff: lets peers read entries from the main cache and list the keys that they now own.
//!
//! These reads do not count in the statistics and do not affect eviction.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use groupcache_cluster::answer::Origin;
use groupcache_cluster::rules;
use groupcache_cluster::simulation::USES_BLOCKING_THREADS;
use groupcache_cluster::view::{Place, View};
use groupcache_store::cache::Cache;
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use tokio::sync::Semaphore;

use crate::cache::LocalCache;

/// The size limit for the values in an answer for several keys; a single value may be larger.
const MAX_VALUE_BYTES: usize = 256 << 10;

/// The size limit for the keys in one list.
const MAX_KEY_BYTES: usize = 4 << 20;

/// The limit on concurrent key listings. Each scans all entries, and when a node leaves, all others request one at the
/// same time.
const CONCURRENT_LISTS: usize = 1;

/// Answers the requests of new owners.
pub(crate) struct HandoffSource {
    cache: Arc<LocalCache>,
    list_permits: Arc<Semaphore>,
}

impl HandoffSource {
    pub(crate) fn new(cache: Arc<LocalCache>) -> Self {
        HandoffSource { cache, list_permits: Arc::new(Semaphore::new(CONCURRENT_LISTS)) }
    }

    /// The key's entry in the main cache, if this node may serve it to peers (K6).
    pub(crate) fn held_item(&self, key: &[u8]) -> Option<Item> {
        let now = self.cache.leases.clock().now();
        let state = self.cache.state.load();
        if !state.may_serve_to(Origin::Peer, now) {
            return None;
        }
        let item = state.caches.main.peek(key, now)?;
        Some(if rules::hands_off_tags() { item } else { item.entry.into() })
    }

    /// The entries for as many leading keys as fit into one response; `None` without a lease.
    pub(crate) fn held_items(&self, keys: &[Key]) -> Option<Vec<Option<Item>>> {
        if !self.cache.state.load().may_serve_to(Origin::Peer, self.cache.leases.clock().now()) {
            return None;
        }
        Some(leading_items(keys, |key| self.held_item(key)))
    }

    /// Lists keys that `owner` owns, most recently used first; `None` without a lease.
    pub(crate) async fn keys_owned_by(&self, owner: &str, limit: usize) -> Option<Vec<Key>> {
        let permit = self.list_permits.clone().acquire_owned().await.ok()?;
        let state = self.cache.state.load_full();
        let view = state
            .view
            .clone()
            .filter(|_| state.may_serve_to(Origin::Peer, self.cache.leases.clock().now()))?;
        let owner = owner.to_owned();
        let list = move || {
            let _permit = permit;
            most_recently_used(&state.caches.main, &view, &owner, limit)
        };
        if USES_BLOCKING_THREADS { tokio::task::spawn_blocking(list).await.ok() } else { Some(list()) }
    }
}

/// Looks up as many leading keys as fit into one response, at least one.
pub fn leading_items(keys: &[Key], look_up: impl Fn(&[u8]) -> Option<Item>) -> Vec<Option<Item>> {
    let mut entries = Vec::with_capacity(keys.len());
    let mut bytes = 0;
    for key in keys {
        let entry = look_up(key.as_bytes());
        bytes += entry.as_ref().map_or(0, Item::bytes);
        if bytes > MAX_VALUE_BYTES && !entries.is_empty() {
            break;
        }
        entries.push(entry);
    }
    entries
}

/// Up to `limit` keys that `owner` owns, most recently used first, as far as they fit into one response.
#[must_use]
pub fn most_recently_used(main: &Cache, view: &View, owner: &str, limit: usize) -> Vec<Key> {
    // The least recently used entry is on top, and is removed first.
    let mut newest: BinaryHeap<Reverse<(u32, Key)>> = BinaryHeap::new();
    main.for_each(&mut |entry| {
        let full = newest.len() >= limit;
        let late = full && newest.peek().is_none_or(|Reverse((used, _))| entry.used() <= *used);
        if late || !owns(view, owner, entry.key_bytes()) {
            return;
        }
        if full {
            newest.pop();
        }
        newest.push(Reverse((entry.used(), entry.key())));
    });
    let mut bytes = 0;
    let listed = newest.into_sorted_vec().into_iter().map(|Reverse((_, key))| key);
    listed
        .take_while(|key| {
            bytes += key.as_bytes().len();
            bytes <= MAX_KEY_BYTES
        })
        .collect()
}

fn owns(view: &View, owner: &str, key: &[u8]) -> bool {
    matches!(view.owner(key), Some(Place::Peer(member)) if member.name == owner)
}
