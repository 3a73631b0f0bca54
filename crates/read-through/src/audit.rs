//! The audit: finds values that have changed at the source without a Remove. See `docs/design/audit.md`.
//!
//! 1. The owner refreshes a sample of its entries early, and compares the result with the entry.
//! 2. If they differ, the key is a suspect for a grace period, in which its Remove may still arrive.
//! 3. The first load after that gives the verdict.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::Origin;
use groupcache_cluster::expiry::after;
use groupcache_cluster::stats::Count;
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::cache::LocalCache;
use crate::cache::audit_schedule::sample;
use crate::cache::fingerprint::Fingerprint;
use crate::cache::suspects::Suspect;
use crate::generation::PurgeState;
use crate::invalidation::remove::Removes;
use crate::owners::is_mine;
use crate::state::GroupState;

pub(crate) mod start;

/// How long after a change its Remove may arrive, beside the source's lag.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

/// The timeout for the Remove of a missed key: enough to fence a node.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of a load, and the state when the load was sent.
pub(crate) struct AuditedLoad<'a> {
    pub(crate) key: &'a Key,
    pub(crate) hash: u64,
    pub(crate) item: &'a Item,
    pub(crate) sent_at: Instant,
    pub(crate) purge_state: PurgeState,
}

/// What a difference turns out to be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// A purge of the key came before the verdict.
    Removed,
    /// The source has kept the new value, and no purge came.
    Missed,
    /// The value has changed again, as one with a timestamp does.
    Unstable,
    /// This node cannot tell.
    Inconclusive,
}

/// Compares the results of a group's loads.
pub(crate) struct Audit {
    cache: Arc<LocalCache>,
    removes: Arc<Removes>,
}

impl Audit {
    pub(crate) fn new(cache: Arc<LocalCache>, removes: Arc<Removes>) -> Self {
        Audit { cache, removes }
    }

    /// True if the result of a load that is sent now would be compared. Such a load must not be conditional: a writer
    /// that forgets its Remove may also leave the validators as they are.
    pub(crate) fn needs_value(&self, state: &GroupState, key: &Key, hash: u64, now: Instant) -> bool {
        state.settings.audit_percent > 0
            && (has_sample(state, key, hash, now) || self.cache.suspects.get(hash).is_some())
    }

    /// Examines a result before it replaces the cached entry.
    pub(crate) fn examine(&self, load: &AuditedLoad<'_>) {
        let state = self.cache.state.load();
        let now = self.cache.leases.clock().now();
        // Without a lease, this node may have missed a Remove that was sent.
        if state.settings.audit_percent == 0
            || !state.may_serve_to(Origin::Peer, now)
            || !state.view().is_some_and(|view| is_mine(view, load.key))
        {
            return;
        }
        if let Some(suspect) = self.cache.suspects.get(load.hash) {
            let Some(verdict) = self.judge(&state, &suspect, load) else { return };
            if self.cache.suspects.remove(load.hash) {
                self.record(verdict, load, now);
            }
            // Otherwise a value with a timestamp would be a suspect for ever.
            if matches!(verdict, Verdict::Missed | Verdict::Unstable) {
                return;
            }
        }
        self.compare(&state, load, now);
    }

    /// Compares the result with the cached entry, if that is a sample.
    fn compare(&self, state: &GroupState, load: &AuditedLoad<'_>, now: Instant) {
        if !has_sample(state, load.key, load.hash, now) {
            return;
        }
        let Some(old) = state.caches.main.find(load.key.as_bytes(), now) else { return };
        let old = old.item();
        if old.loaded > load.sent_at
            || load.item.source_version.is_some_and(|new| Some(new) < old.source_version)
        {
            return;
        }
        let old_value = Fingerprint::of(&old, &self.cache.hasher);
        let new_value = Fingerprint::of(load.item, &self.cache.hasher);
        if !old_value.is_comparable_with(new_value) {
            return;
        }
        self.cache.count(Count::AuditComparisons);
        if old_value == new_value {
            return self.cache.count(Count::AuditSame);
        }
        let suspect = Suspect {
            key: load.key.compact(),
            sent_at: load.sent_at,
            generation: load.purge_state.generation,
            is_purged: false,
            checked_until: load.purge_state.checkpoint.at,
            due: after(now, GRACE_PERIOD + state.settings.source_lag),
            // A copy, because the original may share its buffer with a large value.
            old_metadata: Metadata::from_encoded(old.metadata.encoded().to_vec().into()),
            new_value,
        };
        if !self.cache.suspects.insert(load.hash, suspect) {
            return self.record(Verdict::Inconclusive, load, now);
        }
        // A purge during the load has found no suspect. This comes after the insert, so that none falls in between.
        if self.cache.generations.purge_state(load.hash, now).last_purge > load.purge_state.generation {
            self.cache.suspects.note_purge(load.hash);
        }
    }

    /// The verdict that this load allows; `None` while the grace period lasts.
    fn judge(&self, state: &GroupState, suspect: &Suspect, load: &AuditedLoad<'_>) -> Option<Verdict> {
        // The key may have had another owner meanwhile, whose Remove has skipped this node.
        if state.since >= suspect.sent_at {
            return Some(Verdict::Inconclusive);
        }
        if suspect.was_purged(&self.cache.tombstones)
            || self.cache.generations.were_all_purged_since(load.hash, suspect.generation)
        {
            return Some(Verdict::Removed);
        }
        if load.sent_at < suspect.due {
            return None;
        }
        let value = Fingerprint::of(load.item, &self.cache.hasher);
        if state.loader.status().has_late_feed || !value.is_comparable_with(suspect.new_value) {
            Some(Verdict::Inconclusive)
        } else if value == suspect.new_value {
            Some(Verdict::Missed)
        } else {
            Some(Verdict::Unstable)
        }
    }

    fn record(&self, verdict: Verdict, load: &AuditedLoad<'_>, now: Instant) {
        match verdict {
            Verdict::Removed => self.cache.count(Count::AuditRemoved),
            Verdict::Unstable => self.cache.count(Count::AuditUnstable),
            Verdict::Inconclusive => self.cache.count(Count::AuditInconclusive),
            Verdict::Missed => {
                self.cache.suspects.note_missed(load.key, load.hash, now);
                self.cache.count(Count::AuditMissed);
                self.remove_everywhere(load.key.compact());
            }
        }
    }

    /// Other nodes and clients may still have the old value.
    fn remove_everywhere(&self, key: Key) {
        let removes = self.removes.clone();
        tokio::spawn(async move {
            // Version 0 keeps the source version that the key's last Remove has stated. A failure is counted and
            // repeated like that of any Remove.
            let _ = removes.remove_keys(vec![key], Some(0), after(Instant::now(), REMOVE_TIMEOUT)).await;
        });
    }
}

/// True if the main cache has an entry for the key, and it is a sample.
fn has_sample(state: &GroupState, key: &Key, hash: u64, now: Instant) -> bool {
    let Some(summary) = state.caches.main.describe(key.as_bytes(), now) else { return false };
    sample(state, hash, summary.freshness.loaded().instant()).is_some()
}
