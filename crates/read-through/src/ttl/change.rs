//! Shortens the life of the cached entries after a TTL was lowered. A scan does that, so that hits need not check it.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use groupcache_cluster::expiry::expiry_time;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_store::cache::{Position, Record};
use tokio::runtime::Handle;
use tokio::task::yield_now;

use crate::cache::LocalCache;
use crate::state::CacheKind;
use crate::steps::for_each_yielding;
use crate::ttl::Ttls;

/// Applies the current TTLs to all entries, in the background if there is a runtime.
pub(crate) fn cap_entries(cache: Arc<LocalCache>) {
    let ttls = Ttls::of(&cache.settings());
    let scans = async move {
        // An entry that was checked against the former TTLs must be in the cache before the scan passes it.
        cache.generations.wait_for_inserts();
        for kind in [CacheKind::Hot, CacheKind::Main] {
            let mut next = Some(Position::default());
            while let Some(from) = next {
                next = step(&cache, kind, from, ttls).await;
                yield_now().await;
            }
        }
        // The copies in clients have the former expiry.
        cache.notify_listeners(&PurgeTarget::Group, Duration::ZERO);
        cache.invalidate_loans(&PurgeTarget::Group);
    };
    match Handle::try_current() {
        Ok(runtime) => drop(runtime.spawn(scans)),
        Err(_) => block_on(scans),
    }
}

async fn step(cache: &LocalCache, kind: CacheKind, from: Position, ttls: Ttls) -> Option<Position> {
    let caches = cache.state.load().caches.clone();
    let entries = match kind {
        CacheKind::Main => &caches.main,
        CacheKind::Hot => &caches.hot,
    };
    let now = cache.leases.clock().now();
    let expiry = |entry: &Record<'_>| {
        let ttl =
            ttls.exceeded_by(entry.value_len().is_some(), entry.freshness().expires().unless_never(), now)?;
        expiry_time(
            entry.loaded().instant(),
            [Some(ttl), None, None],
            cache.hasher.hash_one(entry.key_bytes()),
        )
    };
    let (keys, next) = entries.select_keys(from, |entry| expiry(entry).is_some());
    for_each_yielding(keys, |key| entries.shorten_expiry(key.as_bytes(), expiry)).await;
    next
}
