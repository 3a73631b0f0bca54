//! Drops what direct writes would miss, before a node reports its restriction (D2).

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_store::cache::Position;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout};

use crate::cache::LocalCache;
use crate::steps::for_each_yielding;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Drops the entries for which this node is no replica, and waits until no client has a copy of one.
pub(crate) async fn drop_foreign_entries(cache: Arc<LocalCache>) {
    end_earlier_flights(&cache).await;
    if is_off(Rule::DropForeign) {
        return;
    }
    let state = cache.state.load_full();
    for entries in [&state.caches.hot, &state.caches.main] {
        let mut next = Some(Position::default());
        while let Some(from) = next {
            let (keys, after) = entries.select_keys(from, |entry| !state.may_hold(entry.key_bytes()));
            for_each_yielding(keys, |key| entries.remove(key.as_bytes())).await;
            next = after;
            yield_now().await;
        }
    }
    drop(state);
    // All of them, because a loan outlives its entry, and the lender knows only the hash of its key.
    cache.invalidate_loans(&PurgeTarget::Group).wait(cache.leases.clock()).await;
}

/// Flights from before the restriction may cache any key. Loads get time to finish before they are invalidated, because
/// the next Get would start a second one (P4).
async fn end_earlier_flights(cache: &LocalCache) {
    let cutoff = cache.generations.cut();
    // A Get that has just read its generation has not started its flight yet.
    sleep(POLL_INTERVAL).await;
    let now = Instant::now();
    let finished = async {
        while cache.load_flights.has_any_from(now) {
            sleep(POLL_INTERVAL).await;
        }
    };
    let _ = timeout(cache.settings().load_timeout, finished).await;
    cache.generations.invalidate_before(cutoff);
}
