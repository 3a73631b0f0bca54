//! The keys whose values the source has withdrawn before they expired, while other zones may still have copies.
//!
//! A peek must not bring such a value back. The copies can outlive the cached "no such key" by most of a TTL, so
//! nothing here is forgotten early. Keys share slots instead, which costs only a needless load.

use groupcache_cluster::leases::Leases;
use groupcache_store::scale::Scale;
use tokio::time::Instant;

use crate::cache::marks::Marks;

/// For each slot, until when copies of a withdrawn value may exist.
pub(crate) struct Withdrawals(Marks);

impl Withdrawals {
    pub(crate) fn new(scale: Scale) -> Self {
        Withdrawals(Marks::new(scale))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.bytes()
    }

    /// Records that the key's copies are outdated, and that they have expired by `end`.
    pub(crate) fn note(&self, hash: u64, end: Instant, leases: &Leases) {
        self.0.mark(hash, leases.second(end));
    }

    /// True if a copy that `expires` then must not be used. That then holds for as long as it lives: if its key only
    /// shares the slot, the load in its place may be what withdraws it.
    pub(crate) fn rejects(&self, hash: u64, expires: Option<Instant>, leases: &Leases) -> bool {
        if !self.0.is_marked(hash, leases.second(leases.clock().now())) {
            return false;
        }
        if let Some(expires) = expires {
            self.note(hash, expires, leases);
        }
        true
    }
}
