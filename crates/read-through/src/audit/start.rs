//! Samples the entries that are already cached when an audit is turned on or raised. Those are the stale ones for whose
//! sake it usually is.

use std::sync::Arc;

use groupcache_store::cache::{Position, Record};
use groupcache_store::value::Key;
use tokio::runtime::Handle;
use tokio::task::yield_now;

use crate::cache::audit_schedule::sample;
use crate::cache::{Asked, LocalCache};
use crate::owners::is_mine;
use crate::state::CacheKind;
use crate::steps::for_each_yielding;

/// Scans the main cache in the background, if there is a runtime.
pub(crate) fn sample_cached_entries(cache: Arc<LocalCache>) {
    let Ok(runtime) = Handle::try_current() else { return };
    runtime.spawn(async move {
        let mut next = Some(Position::default());
        while let Some(from) = next {
            let (keys, following) = select_samples(&cache, from);
            for_each_yielding(keys, |key| insert_again(&cache, &key)).await;
            yield_now().await;
            next = following;
        }
    });
}

fn select_samples(cache: &LocalCache, from: Position) -> (Vec<Key>, Option<Position>) {
    let state = cache.state.load();
    state.caches.main.select_keys(from, |entry| {
        sample(&state, cache.hasher.hash_one(entry.key_bytes()), entry.loaded().instant()).is_some()
    })
}

/// A record has no room for the time of a refresh unless it was inserted with one.
fn insert_again(cache: &LocalCache, key: &Key) {
    let hash = cache.hasher.hash_one(key);
    let now = cache.leases.clock().now();
    // Before the entry is read, so that a purge in between fails the generation check.
    let asked = Asked::Peer(cache.purge_state(hash, now));
    let state = cache.state.load();
    if !state.view().is_some_and(|view| is_mine(view, key)) {
        return;
    }
    let Some(item) = state.caches.main.peek(key.as_bytes(), now) else { return };
    let is_same = |entry: &Record<'_>| (entry.loaded().instant() == item.loaded).then_some(());
    // A load may drop the entry without a purge, as when the source no longer has the key.
    cache.keep_if(CacheKind::Main, key, hash, &item, asked, || {
        cache.state.load().caches.main.read(key.as_bytes(), is_same).is_some()
    });
}
