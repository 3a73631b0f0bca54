//! The statistics and diagnostics of a key-value group.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use groupcache_cluster::activity::recent::{KeyRates, MAX_KEY_BYTES};
use groupcache_cluster::explanation::{Explanation, FailedRemove, HotKey, NotCached};
use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::stats::{Count, Sizes, Stats};
use groupcache_cluster::view::{Place, View};
use groupcache_store::cache::Cache;
use groupcache_store::value::Key;

use crate::key_value::KeyValueGroup;

/// How many owners of a key an explanation lists.
const OWNERS_SHOWN: usize = 2;

impl KeyValueGroup {
    /// The group's counters since it was created.
    pub(crate) fn stats(&self) -> Stats {
        // The lock ensures that a cache being replaced is counted exactly once.
        let _guard = self.update_lock.lock();
        let state = self.state.load();
        let hot = state.caches.hot.as_ref().map_or(0, Cache::evictions);
        let former = self.previous_evictions.load(Ordering::Relaxed);
        let mut stats = self.counters.read();
        stats.evictions = former + state.caches.main.evictions() + hot;
        stats
    }

    /// The current sizes of the group's caches.
    pub(crate) fn sizes(&self) -> Sizes {
        let caches = self.state.load().caches.clone();
        let mut sizes = Sizes::default();
        sizes.main_entries = caches.main.entries();
        sizes.main_bytes = caches.main.bytes();
        sizes.hot_entries = caches.hot.as_ref().map_or(0, Cache::entries);
        sizes.hot_bytes = caches.hot.as_ref().map_or(0, Cache::bytes);
        sizes
    }

    /// True while this node gets in sync, copies its partition or drops unowned entries.
    pub(crate) fn is_taking_over(&self) -> bool {
        self.waiting_for().is_some() || self.is_moving_share()
    }

    /// The keys with the most Gets and waits on this node.
    pub(crate) fn hot_keys(&self) -> Vec<HotKey> {
        let describe = |KeyRates { key, gets, waits, loads }| {
            let mut key = Bytes::from(key);
            let is_cut = key.len() > MAX_KEY_BYTES;
            let known = Key::new(key.clone(), MAX_KEY_BYTES).ok().map(|key| self.explain(&key));
            let owner = known.as_ref().and_then(|known| known.owners.first().cloned());
            let value_bytes = known.and_then(|known| known.copy?.value().map(<[u8]>::len));
            key.truncate(MAX_KEY_BYTES);
            let mut hot = HotKey::default();
            (hot.key, hot.is_cut, hot.owner, hot.value_bytes) = (key, is_cut, owner, value_bytes);
            (hot.gets, hot.waits, hot.loads) = (gets, waits, loads);
            hot
        };
        self.activity.hot_keys(self.leases.clock().now()).into_iter().map(describe).collect()
    }

    /// What this node knows about a key. Does not count as a use of it.
    pub(crate) fn explain(&self, key: &Key) -> Explanation {
        let (state, now) = (self.state.load(), self.leases.clock().now());
        let main = state.caches.main.find(key.as_bytes(), now).map(|entry| (entry.entry(), false));
        let hot = state.caches.hot.as_ref().and_then(|hot| hot.find(key.as_bytes(), now));
        let copies = main.into_iter().chain(hot.map(|entry| (entry.entry(), true)));
        let (copy, is_hot) = copies.min_by_key(|(entry, _)| entry.is_expired(now)).unzip();
        let not_cached = match &copy {
            _ if !state.serves(now) || !state.answers_whole(self) => Some(NotCached::NotServing),
            Some(entry) if !entry.is_expired(now) => None,
            _ if self.is_held_elsewhere(key) => Some(NotCached::NotOwner),
            _ => Some(NotCached::NotSet),
        };
        let mut explanation = Explanation::default();
        explanation.owners = state.view().map(|view| owners(view, key)).unwrap_or_default();
        explanation.copy = copy;
        explanation.is_hot = is_hot.unwrap_or_default();
        explanation.not_cached = not_cached;
        explanation
    }

    /// The last Remove or Flush that this node coordinated and that failed.
    pub(crate) fn last_failed_remove(&self) -> Option<FailedRemove> {
        self.activity.with_notes(|notes| notes.failed_remove.clone())
    }

    /// Counts a Remove or Flush that this node has coordinated, and remembers why it failed.
    pub(super) fn count_remove(&self, what: &PurgeTarget, result: &Result<(), RemoveError>) {
        let Err(error) = result else { return self.counters.add(Count::Removes) };
        self.counters.add(Count::RemovesPartial);
        let key = match what {
            PurgeTarget::Keys(keys) => keys.first().map(Key::compact),
            PurgeTarget::Group | PurgeTarget::Matching(_) => None,
        };
        let failed = FailedRemove::new(self.leases.clock().now(), key, error.to_string());
        self.activity.with_notes(|notes| notes.failed_remove = Some(failed));
    }
}

fn owners(view: &View, key: &Key) -> Vec<String> {
    let name = |place| match place {
        Place::Me => view.me().to_owned(),
        Place::Peer(member) => member.name.clone(),
    };
    view.ranked(key.as_bytes(), OWNERS_SHOWN).into_iter().map(name).collect()
}
