//! The background task of a group's caches: frees expired entries, and evicts after a limit was lowered.

use std::sync::Arc;
use std::time::Duration;

use groupcache_store::cache::Caches;
use tokio::runtime::Handle;
use tokio::task::yield_now;
use tokio::time::timeout;

use crate::leases::Leases;

/// How long an entry may stay in memory after its last possible use.
const INTERVAL: Duration = Duration::from_secs(1);

/// Shares the caches with a task that ends when they are dropped. Without a runtime, only inserts free entries.
pub fn maintained(caches: Caches, leases: &Arc<Leases>) -> Arc<Caches> {
    let caches = Arc::new(caches);
    let Ok(runtime) = Handle::try_current() else { return caches };
    let changed = caches.changes();
    let weak = Arc::downgrade(&caches);
    let leases = leases.clone();
    let step = move || {
        let now = leases.clock().now();
        // Hits in a standalone process read no clock, and all count for its first second.
        let second = if leases.is_standalone() { 0 } else { leases.second(now) };
        Some(weak.upgrade()?.maintain(second, now))
    };
    runtime.spawn(async move {
        while let Some(has_more) = step() {
            if has_more {
                yield_now().await;
            } else {
                let _ = timeout(INTERVAL, changed.notified()).await;
            }
        }
    });
    caches
}
