//! Waits until the loader admits a load. The load's timeout starts afterwards.

use std::time::Duration;

use groupcache_cluster::loader::{Admission, LoadError, Loader};
use tokio::time::{Instant, timeout_at};

use crate::cache::LocalCache;
use crate::get::miss::{Miss, has_stale_entry, latest_deadline};

/// Waits for the admission of one call for these misses. The caller drops the future when the last Get has left.
pub(super) async fn admit(
    cache: &LocalCache,
    loader: &dyn Loader,
    misses: &[Miss],
    load_timeout: Duration,
) -> Result<Admission, LoadError> {
    for miss in misses {
        miss.flight.wait_for_predecessor().await;
    }
    let latest = || latest_deadline(misses);
    let key = &misses[0].request.key;
    let waiters = || misses.iter().map(|miss| miss.flight.waiters()).max().unwrap_or_default();
    let Some(limit) = wait_limit(cache, misses) else {
        return loader.admit(key, &latest, &waiters).await;
    };
    // The later calls of a batch have waited for the earlier ones. A hanging source would admit each in turn.
    if Instant::now() < limit
        && let Ok(admission) = timeout_at(limit, loader.admit(key, &latest, &waiters)).await
    {
        return admission;
    }
    let message = format!("{}: the load was not admitted within {load_timeout:?}", loader.name());
    Err(LoadError::Overloaded { message: message.into(), retry_after: load_timeout })
}

/// If stale values can answer for all misses: until when their Gets wait for the admission.
fn wait_limit(cache: &LocalCache, misses: &[Miss]) -> Option<Instant> {
    let mut limit = misses[0].wait_limit?;
    let now = cache.leases.clock().now();
    for miss in misses {
        limit = limit.max(miss.wait_limit?);
        if !has_stale_entry(cache, &miss.request.key, now) {
            return None;
        }
    }
    Some(limit)
}
