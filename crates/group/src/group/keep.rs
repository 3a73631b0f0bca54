//! Caches entries under the generation check: the last step of every load, fetch, peek and handoff.
//!
//! An older entry for the key is always dropped, even if the new one is not cached.

use std::sync::Arc;

use groupcache_store::cache::{Cache, Caches};
use groupcache_store::freshness::AgingPolicy;
use groupcache_store::metadata::Item;
use groupcache_store::value::{Entry, Key};
use tokio::time::Instant;

use crate::generation::Generation;
use crate::group::{CacheKind, Group};
use groupcache_cluster::stats::Count;

impl Group {
    /// True if a value of that length is within the group's limit.
    pub(super) fn fits(&self, value_bytes: usize) -> bool {
        value_bytes <= self.state.load().settings.max_value_bytes
    }

    /// Caches an entry if the key has not been purged since `generation`, nothing newer is known, and this node may
    /// still cache entries (K1, K3). Returns whether it was cached.
    pub(super) fn keep(
        &self,
        kind: CacheKind,
        key: &Key,
        hash: u64,
        entry: &Item,
        generation: Generation,
    ) -> bool {
        self.keep_if(kind, key, hash, entry, generation, || true)
    }

    /// Like [`Group::keep`], but only if `is_wanted` returns true under the generation lock.
    pub(super) fn keep_if(
        &self,
        kind: CacheKind,
        key: &Key,
        hash: u64,
        entry: &Item,
        generation: Generation,
        is_wanted: impl FnOnce() -> bool,
    ) -> bool {
        let state = self.state.load_full();
        let Some(cache) = cache_of(&state.caches, kind) else { return false };
        let now = self.leases.clock().now();
        // An entry that has already expired is retained only for revalidation, and never served as a stale one.
        let policy = if entry.is_expired(now) {
            AgingPolicy::default()
        } else {
            state.aging_policy(kind, key, &entry.metadata)
        };
        let second = self.leases.second(entry.loaded);
        let Some(prepared) = cache.prepare(key, entry, policy, second, now) else {
            self.counters.add(Count::NoRoom);
            return false;
        };
        let insert = || {
            // The state is read under the generation lock, so a concurrent view or budget change is either seen here,
            // or finds and drops the entry.
            let (present, now) = (self.state.load(), self.leases.clock().now());
            let may_keep = present.serves(now) && Arc::ptr_eq(&present.caches, &state.caches);
            let is_wanted = may_keep && is_wanted();
            let kept = is_wanted && cache.insert(prepared, now);
            if let Some(other) = other_cache(&state.caches, kind).filter(|_| kept) {
                other.remove_older(key.as_bytes(), entry);
            }
            // An entry with an older source version than the cached one also counts as superseded.
            (may_keep && (kept || !is_wanted), kept)
        };
        let (passed_check, kept) =
            self.generations.if_current(hash, generation, entry.source_version, insert).unwrap_or_default();
        if !passed_check {
            self.counters.add(Count::Fenced);
        }
        kept
    }

    /// Records that the source has answered for a key, so that a previous owner's copy of it is not taken over.
    pub(super) fn note_loaded(&self, hash: u64, now: Instant) {
        if self.state.load().previous_rings.any_active(now) {
            self.recent_loads.note(hash, now);
        }
    }

    /// Drops an older entry of a key whose new entry is not cached here. Otherwise the older one could still be
    /// answered as a stale value, or when a load fails.
    pub(super) fn remove_older(&self, key: &Key, hash: u64, entry: &Entry, generation: Generation) {
        let drop_older = || {
            let state = self.state.load();
            // A node without a lease can use its entry again once it regains one, provided that the source still
            // returns the same value.
            let is_confirmed = !state.serves(self.leases.clock().now())
                && state.caches.holds_outcome(key.as_bytes(), &entry.outcome);
            if !is_confirmed {
                state.caches.remove_older(key.as_bytes(), entry);
            }
        };
        self.generations.if_current(hash, generation, entry.source_version, drop_older);
    }
}

fn other_cache(caches: &Caches, kind: CacheKind) -> Option<&Cache> {
    match kind {
        CacheKind::Main => caches.hot.as_ref(),
        CacheKind::Hot => Some(&caches.main),
    }
}

pub(super) fn cache_of(caches: &Caches, kind: CacheKind) -> Option<&Cache> {
    match kind {
        CacheKind::Main => Some(&caches.main),
        CacheKind::Hot => caches.hot.as_ref(),
    }
}
