//! Reads a group's statistics, for status and metrics.

use std::sync::atomic::Ordering;

use groupcache_store::cache::Cache;

use crate::group::Group;
use groupcache_cluster::stats::{Sizes, Stats};

impl Group {
    /// The group's counters since it was created.
    #[must_use]
    pub fn stats(&self) -> Stats {
        // The lock ensures that a cache being replaced is counted exactly once, so that counters stay monotonic.
        let _guard = self.update_lock.lock();
        let state = self.state.load();
        let hot = state.caches.hot.as_ref().map_or(0, Cache::evictions);
        let former = self.previous_evictions.load(Ordering::Relaxed);
        let mut stats = self.counters.read();
        stats.evictions = former + state.caches.main.evictions() + hot;
        stats.window_overflows = self.generations.overflows();
        stats
    }

    /// The current sizes of the group's caches.
    #[must_use]
    pub fn sizes(&self) -> Sizes {
        let cache = self.state.load().caches.clone();
        let mut sizes = Sizes::default();
        sizes.main_entries = cache.main.entries();
        sizes.main_bytes = cache.main.bytes();
        sizes.hot_entries = cache.hot.as_ref().map_or(0, Cache::entries);
        sizes.hot_bytes = cache.hot.as_ref().map_or(0, Cache::bytes);
        sizes.flights = (self.loads.running() + self.fetches.running()) as u64;
        sizes
    }
}
