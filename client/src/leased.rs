//! The leased near cache: copies that nodes lend to this client, and invalidate before a write succeeds.
//!
//! All streams share one cache, but each copy is valid only under the lease of its own stream. C1 to C8 are the rules
//! in `lending.proto`. C8 holds because Gets never share a call.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use groupcache_proto::cache as wire;
use moka::sync::Cache;
use parking_lot::RwLock;

use crate::answer::Lookup;
use crate::clock::Clock;
use crate::leased::invalidations::Invalidations;
use crate::near::{entry_name, entry_weight, large_entry_bytes};

mod invalidations;

/// The approximate size of a tag without its text, in bytes.
const TAG_OVERHEAD: usize = 48;

/// The statistics of a leased near cache, returned by
/// [`Client::near_cache_stats`](crate::client::Client::near_cache_stats).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NearCacheStats {
    /// The number of keys that were answered without a network call.
    pub hits: u64,
    /// The number of keys that were not.
    pub misses: u64,
    /// The number of entries, including invalid ones that have not been evicted yet.
    pub entries: u64,
    /// Their approximate size in memory.
    pub bytes: u64,
}

/// The copies of all groups and nodes.
pub(crate) struct LeasedCache {
    copies: Cache<Vec<u8>, Arc<LeasedCopy>>,
    large_bytes: u64,
    clock: Clock,
    hits: AtomicU64,
    misses: AtomicU64,
}

struct LeasedCopy {
    lookup: Lookup,
    tags: Vec<String>,
    requested_at: Duration,
    expires_at: Duration,
    lease: Arc<RwLock<LeaseState>>,
    /// The [`LeaseState::term`] in which it was stored.
    term: u64,
    /// The loan's place among the invalidations.
    sequence: u64,
    /// No tombstone up to this sequence covers it.
    checked: AtomicU64,
}

#[derive(Debug, Default)]
struct LeaseState {
    /// Increases when a renewal follows an expiry (C6).
    term: u64,
    expires_at: Duration,
    has_ended: bool,
    invalidations: Invalidations,
}

/// The lease of one stream. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Lease {
    cache: Arc<LeasedCache>,
    state: Arc<RwLock<LeaseState>>,
}

impl fmt::Debug for LeasedCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeasedCache").finish_non_exhaustive()
    }
}

impl LeasedCache {
    pub(crate) fn new(max_bytes: u64, clock: Clock) -> Self {
        let weight = |name: &Vec<u8>, copy: &Arc<LeasedCopy>| copy.weight(name);
        LeasedCache {
            copies: Cache::builder().max_capacity(max_bytes).weigher(weight).build(),
            large_bytes: large_entry_bytes(max_bytes),
            clock,
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
        }
    }

    /// Returns the copy of a key if it may be served (C1).
    pub(crate) fn look_up(&self, group: &str, key: &[u8]) -> Option<Lookup> {
        let name = entry_name(group, key);
        if let Some(copy) = self.copies.get(&name) {
            let now = (self.clock)();
            if copy.is_valid(&copy.lease.read(), group, key, now) {
                self.hits.fetch_add(1, Ordering::Relaxed);
                return Some(copy.lookup.clone().aged(now.saturating_sub(copy.requested_at)));
            }
            self.copies.invalidate(&name);
        }
        self.misses.fetch_add(1, Ordering::Relaxed);
        None
    }

    pub(crate) fn stats(&self) -> NearCacheStats {
        self.copies.run_pending_tasks();
        NearCacheStats {
            hits: self.hits.load(Ordering::Relaxed),
            misses: self.misses.load(Ordering::Relaxed),
            entries: self.copies.entry_count(),
            bytes: self.copies.weighted_size(),
        }
    }
}

impl LeasedCopy {
    fn weight(&self, name: &[u8]) -> u32 {
        let tags: usize = self.tags.iter().map(|tag| tag.len() + TAG_OVERHEAD).sum();
        entry_weight(&self.lookup, name.len() + tags + size_of::<Self>() - size_of::<Lookup>())
    }

    fn is_valid(&self, lease: &LeaseState, group: &str, key: &[u8], now: Duration) -> bool {
        let invalidations = &lease.invalidations;
        let is_leased = self.term == lease.term && now < lease.expires_at;
        if !is_leased || now >= self.expires_at || invalidations.is_recalled(self.sequence) {
            return false;
        }
        let checked = self.checked.load(Ordering::Relaxed);
        if checked < invalidations.last_tombstone() {
            if invalidations.has_tombstone_after(checked, group, key, &self.tags) {
                return false;
            }
            self.checked.store(invalidations.last_tombstone(), Ordering::Relaxed);
        }
        true
    }
}

impl Lease {
    /// A lease that is not valid until its first renewal.
    pub(crate) fn new(cache: Arc<LeasedCache>) -> Self {
        Lease { cache, state: Arc::default() }
    }

    pub(crate) fn now(&self) -> Duration {
        (self.cache.clock)()
    }

    /// Extends the lease, or starts a new one without copies if it has expired (C6).
    pub(crate) fn renew(&self, until: Duration) {
        let mut state = self.state.write();
        if state.has_ended {
            return;
        }
        if self.now() >= state.expires_at {
            state.term += 1;
        }
        state.expires_at = state.expires_at.max(until);
    }

    /// Stops serving the stream's copies for good (C7).
    pub(crate) fn end(&self) {
        *self.state.write() = LeaseState { has_ended: true, ..LeaseState::default() };
    }

    /// When this returns, no copy that the invalidation covers is served or stored any more (C3).
    pub(crate) fn invalidate(&self, invalidation: &wire::Invalidation) {
        self.state.write().invalidations.record(invalidation);
        for key in &invalidation.keys {
            self.cache.copies.invalidate(&entry_name(&invalidation.group, key));
        }
    }

    /// Stores a lent result, unless an invalidation has overtaken it (C5).
    pub(crate) fn store(
        &self,
        group: &str,
        key: &[u8],
        lookup: &Lookup,
        loan: wire::Loan,
        requested_at: Duration,
    ) {
        let name = entry_name(group, key);
        let lookup = lookup.detached();
        let ttl = if loan.ttl_ms == 0 { Duration::MAX } else { Duration::from_millis(loan.ttl_ms) };
        // The lock keeps invalidations out between the check and the insertion.
        let state = self.state.read();
        let copy = LeasedCopy {
            lookup,
            tags: loan.tags,
            requested_at,
            expires_at: requested_at.saturating_add(ttl),
            lease: self.state.clone(),
            term: state.term,
            sequence: loan.sequence,
            checked: AtomicU64::new(loan.sequence),
        };
        if state.invalidations.has_key_after(loan.sequence, group, key)
            || !copy.is_valid(&state, group, key, self.now())
        {
            return;
        }
        let is_large = u64::from(copy.weight(&name)) >= self.cache.large_bytes;
        self.cache.copies.insert(name, Arc::new(copy));
        drop(state);
        if is_large {
            self.cache.copies.run_pending_tasks();
        }
    }
}

#[cfg(test)]
mod tests;
