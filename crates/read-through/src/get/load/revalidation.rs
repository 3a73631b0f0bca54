//! Conditional loads: the loader gets the validators of the cached value, and may answer "not modified".
//!
//! Validators can miss a change: a modification date has a resolution of one second. So "not modified" must never
//! bring back a value that was purged (P1). The value is looked up when the load is sent, after the key's generation
//! was read. An earlier purge has dropped it by then, and a later one fails the generation check (K1).

use std::sync::{Arc, Weak};
use std::time::Duration;

use groupcache_cluster::answer::Origin;
use groupcache_cluster::expiry::after;
use groupcache_cluster::loader::SourceAnswer;
use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};
use groupcache_store::cache::Caches;
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::cache::SHARED_VALUE_BYTES;
use crate::state::GroupState;

/// How long after its expiry a value is still revalidated, unless it is evicted, which happens to expired entries
/// first.
const MAX_EXPIRED_TIME: Duration = Duration::from_secs(3_600);

/// The cached value that a load asks the source about.
pub(super) struct Revalidation {
    pub(super) cached: Item,
    /// The caches in which it was found.
    caches: Weak<Caches>,
    _memory: Charge,
}

impl Revalidation {
    /// The key's value in the main cache, fresh or expired, if it can be revalidated and there is memory to keep it.
    pub(super) fn of(key: &Key, state: &GroupState, budget: &WorkingMemory, now: Instant) -> Option<Self> {
        // Removes may have missed the entries of a node without a lease, even if it serves them to its own clients.
        if !state.may_serve_to(Origin::Peer, now) {
            return None;
        }
        let cached = state.caches.main.with_validators(key.as_bytes())?;
        let is_usable = cached.loaded >= state.revalidates_since
            && cached.expires.is_none_or(|expires| now < after(expires, MAX_EXPIRED_TIME));
        if !is_usable {
            return None;
        }
        // The store shares a large value, and does not evict it meanwhile.
        let copied = if cached.bytes() < SHARED_VALUE_BYTES { cached.bytes() } else { 0 };
        let memory = budget.try_charge(Purpose::Load, copied)?;
        Some(Revalidation { cached, caches: Arc::downgrade(&state.caches), _memory: memory })
    }

    /// Fills the cached value into an answer that is "not modified".
    pub(super) fn complete(&self, answer: &mut SourceAnswer) {
        answer.outcome = Some(self.cached.outcome.clone());
        answer.version = answer.version.or(self.cached.source_version);
        // A source that answers before it renders the value does not know all that the cached bytes depend on.
        answer.metadata.inherit_tags(&self.cached.metadata);
    }

    /// False if all entries were dropped since the lookup. The generation check is not enough here: a Flush raises the
    /// generations before it replaces the caches, and the load may have been sent in between.
    pub(super) fn is_from(&self, caches: &Arc<Caches>) -> bool {
        std::ptr::eq(self.caches.as_ptr(), Arc::as_ptr(caches))
    }
}
