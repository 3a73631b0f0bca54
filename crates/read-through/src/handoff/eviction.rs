//! Frees memory for a handoff by dropping the entries that moved to other nodes in earlier ones.
//!
//! They were demoted then, but a Get at this node undoes that. They must not displace an entry's only copy.

use groupcache_store::cache::Position;
use tokio::sync::Mutex;
use tokio::task::yield_now;

use crate::cache::LocalCache;
use crate::owners::is_owner;
use crate::steps::for_each_yielding;

/// One scan of the main cache, which advances only when memory is needed.
pub(super) struct UnownedEntries {
    /// `None` at the end.
    next: Mutex<Option<Position>>,
}

impl UnownedEntries {
    pub(super) fn new() -> Self {
        UnownedEntries { next: Mutex::new(Some(Position::default())) }
    }

    /// Drops unowned entries until this many more fit, or none is left.
    pub(super) async fn evict_for(&self, cache: &LocalCache, entries: usize) {
        let mut next = self.next.lock().await;
        while let Some(from) = *next
            && !cache.state.load().caches.main.has_space_for(entries as u64)
        {
            let state = cache.state.load_full();
            let Some(view) = state.view() else { return };
            // What has moved only with the latest ring may not have been copied yet.
            let (keys, following) = state.caches.main.select_keys(from, |entry| {
                let key = entry.key_bytes();
                !is_owner(view, view.me(), key) && !state.previous_rings.was_last_owner(view.me(), key)
            });
            for_each_yielding(keys, |key| state.caches.main.remove(key.as_bytes())).await;
            *next = following;
            yield_now().await;
        }
    }
}
