//! The leased near cache: copies that nodes lend to this client, and invalidate before a write succeeds.
//!
//! All nodes share one cache, but each copy is valid only under the lease with which it was lent. C1 to C13 are the
//! rules in `lending.proto`.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::cache as wire;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;
use parking_lot::{RwLock, RwLockWriteGuard};
use tokio::sync::Notify;

use crate::answer::Lookup;
use crate::clock::Clock;
use crate::leased::hits::{CopyHits, Hits};
use crate::leased::invalidations::Invalidations;
use crate::near::{entry_name, entry_weight, large_entry_bytes};
use crate::stats::Counter;

mod hits;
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
    /// Increases after each invalidation of keys has deleted their copies.
    deletions: AtomicU64,
    large_bytes: u64,
    clock: Clock,
    hits: Counter,
    pub(crate) misses: Counter,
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
    hits: CopyHits,
}

#[derive(Default)]
struct LeaseState {
    /// Increases when all copies are dropped for good.
    term: u64,
    expires_at: Duration,
    /// Set once a node has named the lease, with the number of the last attempt. Its ID is a secret.
    resume: Option<wire::Resume>,
    /// The [`Lease::stream`] that carries the lease.
    stream: u64,
    /// Wakes the writer of that stream.
    writer: Arc<Notify>,
    /// Set by Gets, and cleared by the stream (C10).
    is_used: AtomicBool,
    invalidations: Invalidations,
    hits: Hits,
}

/// A stream's handle to the lease at one address. It has no effect once the lease has moved to another stream (C11).
#[derive(Clone)]
pub(crate) struct Lease {
    cache: Arc<LeasedCache>,
    state: Arc<RwLock<LeaseState>>,
    stream: u64,
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease").finish_non_exhaustive()
    }
}

impl fmt::Debug for LeasedCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeasedCache").finish_non_exhaustive()
    }
}

impl LeasedCache {
    pub(crate) fn new(max_bytes: u64, clock: Clock) -> Self {
        let weight = |name: &Vec<u8>, copy: &Arc<LeasedCopy>| copy.weight(name);
        // Invalid copies stay until they are evicted. With admission by frequency, they would keep new keys out.
        let copies = Cache::builder().eviction_policy(EvictionPolicy::lru());
        LeasedCache {
            copies: copies.max_capacity(max_bytes).weigher(weight).build(),
            deletions: AtomicU64::new(0),
            large_bytes: large_entry_bytes(max_bytes),
            clock,
            hits: Counter::default(),
            misses: Counter::default(),
        }
    }

    /// Returns the copy of a key if it may be served (C1).
    pub(crate) fn look_up(&self, group: &str, key: &[u8]) -> Option<Lookup> {
        let name = entry_name(group, key);
        let deletions = self.deletions.load(Ordering::Acquire);
        let copy = self.copies.get(&name)?;
        let now = (self.clock)();
        let lease = copy.lease.read();
        if !copy.is_valid(&lease, group, key, now) {
            drop(lease);
            self.copies.invalidate(&name);
            return None;
        }
        lease.mark_used();
        if now >= lease.expires_at {
            return None;
        }
        drop(lease);
        // A Remove does not wait for an expired lease. Its invalidation and a renewal may both have arrived since the
        // copy was found, although the Remove had succeeded before this Get began.
        if self.deletions.load(Ordering::Acquire) != deletions
            && !Arc::ptr_eq(&self.copies.get(&name)?, &copy)
        {
            return None;
        }
        self.hits.add(1);
        copy.hits.add(key, now);
        Some(copy.lookup.clone().aged(now.saturating_sub(copy.requested_at)))
    }

    pub(crate) fn stats(&self) -> NearCacheStats {
        self.copies.run_pending_tasks();
        NearCacheStats {
            hits: self.hits.get(),
            misses: self.misses.get(),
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

    /// False if it can never be served again. A valid copy is suspended while its lease is expired (C9).
    fn is_valid(&self, lease: &LeaseState, group: &str, key: &[u8], now: Duration) -> bool {
        let invalidations = &lease.invalidations;
        if self.term != lease.term || now >= self.expires_at || invalidations.is_recalled(self.sequence) {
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

impl LeaseState {
    fn mark_used(&self) {
        // Nearly all hits only read the flag.
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
            self.writer.notify_one();
        }
    }

    /// Expires the lease, and cuts off its stream.
    fn suspend(&mut self) {
        self.expires_at = Duration::ZERO;
        self.stream += 1;
    }
}

impl Lease {
    /// A lease that is not valid until its first renewal.
    pub(crate) fn new(cache: Arc<LeasedCache>) -> Self {
        Lease { cache, state: Arc::default(), stream: 0 }
    }

    pub(crate) fn now(&self) -> Duration {
        (self.cache.clock)()
    }

    /// Moves the lease to a new stream (C11). Returns that stream's handle, and what it must send to resume the lease.
    pub(crate) fn move_to(&self, writer: Arc<Notify>) -> (Lease, Option<wire::Resume>) {
        let mut state = self.state.write();
        state.suspend();
        state.writer = writer;
        if let Some(resume) = &mut state.resume {
            resume.attempt += 1;
        }
        (Lease { stream: state.stream, ..self.clone() }, state.resume.clone())
    }

    /// Handles the ID in a stream's first response. Unless it is that of the resumed lease, this starts afresh (C12).
    pub(crate) fn identify(&self, id: &[u8]) {
        let Some(mut state) = self.lock() else { return };
        if state.resume.as_ref().is_some_and(|resume| resume.lease_id == id) {
            return;
        }
        state.term += 1;
        state.invalidations = Invalidations::default();
        state.resume = if id.is_empty() {
            None
        } else {
            Some(wire::Resume { lease_id: Bytes::copy_from_slice(id), attempt: 0 })
        };
    }

    pub(crate) fn renew(&self, until: Duration) {
        if let Some(mut state) = self.lock() {
            state.expires_at = state.expires_at.max(until);
        }
    }

    /// Stops serving the copies until another stream has resumed the lease.
    pub(crate) fn suspend(&self) {
        if let Some(mut state) = self.lock() {
            state.suspend();
        }
    }

    /// Stops serving the copies for good (C7). The ID stays: if the release is lost, the next stream resumes the lease
    /// and acknowledges what writes are waiting for.
    pub(crate) fn end(&self) {
        if let Some(mut state) = self.lock() {
            state.suspend();
            state.term += 1;
        }
    }

    /// True if a Get has found a copy since [`Lease::take_used`].
    pub(crate) fn is_used(&self) -> bool {
        self.state.read().is_used.load(Ordering::Relaxed)
    }

    pub(crate) fn take_used(&self) -> bool {
        self.state.read().is_used.swap(false, Ordering::Relaxed)
    }

    /// The hits that the node has not heard of yet.
    pub(crate) fn take_hits(&self) -> Vec<wire::NearHits> {
        self.state.read().hits.take()
    }

    /// `None` if this stream no longer carries the lease.
    fn lock(&self) -> Option<RwLockWriteGuard<'_, LeaseState>> {
        Some(self.state.write()).filter(|state| state.stream == self.stream)
    }

    /// When this returns, no copy that the invalidation covers is served or stored any more (C3).
    pub(crate) fn invalidate(&self, invalidation: &wire::Invalidation) {
        let Some(mut state) = self.lock() else { return };
        state.invalidations.record(invalidation);
        drop(state);
        for key in &invalidation.keys {
            self.cache.copies.invalidate(&entry_name(&invalidation.group, key));
        }
        self.cache.deletions.fetch_add(1, Ordering::Release);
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
            hits: state.hits.of_new_copy(group),
        };
        if state.stream != self.stream
            || state.invalidations.has_key_after(loan.sequence, group, key)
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
