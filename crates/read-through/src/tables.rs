//! The memory that a group takes beside its entries: measures it, and frees the records that are of no more use.
//!
//! The records of invalidations hold charges of their own, because they can grow quickly. Each of the other tables has
//! a small bound, so it is enough to measure them from time to time.

use std::time::Duration;

use groupcache_cluster::stats::Count;

use crate::get::history::MAX_VIEW_AGE;
use crate::read_through::ReadThrough;

/// The tables of one read-through group.
#[derive(Clone, Copy, Debug)]
pub struct GroupTables<'a>(pub &'a ReadThrough);

impl GroupTables<'_> {
    /// Shrinks the tables of flights, and returns the bytes of the tables that hold no charge of their own.
    #[must_use]
    pub fn shrink_and_measure(self) -> usize {
        let cache = &self.0.gets.cache;
        cache.generations.fixed_bytes()
            + cache.load_flights.shrink()
            + cache.fetch_flights.shrink()
            + cache.recent_loads.bytes()
            + self.0.gets.fetches.recent_requests.bytes()
            + cache.marks.bytes()
            + cache.withdrawals.bytes()
            + cache.grant_policy.bytes()
            + cache.suspects.bytes()
            + cache.predictor.bytes()
            + cache.recorder.activity.bytes()
            + cache.recorder.counters.bytes()
    }

    /// Merges the records of old purges, which then apply to all keys. That is safe at any time, but a load or a view
    /// that is older than such a purge is no longer cached. While memory is low, records are kept only for loads.
    pub fn trim(self) {
        let cache = &self.0.gets.cache;
        let settings = cache.settings();
        let now = cache.leases.clock().now();
        let given_up = cache.suspects.trim(now);
        cache.count_many(Count::AuditInconclusive, given_up as u64);
        cache.suspects.apply_tombstones(&cache.tombstones, now);
        let for_views = if cache.memory.tables.is_low() { Duration::ZERO } else { MAX_VIEW_AGE };
        let age = settings.load_timeout.saturating_add(for_views);
        let Some(ended_by) = now.checked_sub(age) else { return };
        cache.generations.trim(ended_by);
        // Without the lock, a purge could come after `unswept` is read, and be merged before its sweep.
        let _guard = cache.update_lock.lock();
        let unswept = cache.state.load().caches.unswept().map(|purges| *purges.start());
        cache.tombstones.trim(ended_by, settings.source_lag, unswept);
    }
}
