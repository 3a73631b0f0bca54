//! Which entries the audit samples, and when it refreshes them. A hit pays nothing for this: the time is that of the
//! entry's early refresh, which is fixed on insert.

use std::time::Duration;

use ahash::RandomState;
use groupcache_cluster::answer::Origin;
use groupcache_store::cache::PreparedEntry;
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::{Entry, Key};
use tokio::time::Instant;

use crate::cache::stale::FoundEntry;
use crate::cache::suspects::Suspects;
use crate::owners::is_mine;
use crate::state::GroupState;

/// A younger entry is not audited: its Set may have come just before the commit at the source, whose old value the
/// refresh would bring back.
const MIN_AGE: Duration = Duration::from_secs(5);

/// The times of refreshes are rounded, so one that is less early than this is an ordinary one.
const MIN_TIME_AHEAD: Duration = Duration::from_millis(10);

/// The hash of a key is random already, so this needs no secret seeds.
const MIXER: RandomState = RandomState::with_seeds(1, 2, 3, 4);

/// If the entry that was loaded at this time is a sample, a random number from 0 to 1. It can be computed again when
/// the entry is replaced, so no record needs a mark.
pub(crate) fn sample(state: &GroupState, hash: u64, loaded: Instant) -> Option<f64> {
    let random = MIXER.hash_one((hash, state.leases.second(loaded)));
    let is_sampled = random % 100 < u64::from(state.settings.audit_percent);
    is_sampled.then(|| f64::from((random >> 32) as u32) / f64::from(u32::MAX))
}

/// Advances the refresh of an entry for the main cache, if it is a sample or its key a suspect.
pub(crate) fn schedule<'a>(
    prepared: PreparedEntry<'a>,
    state: &GroupState,
    suspects: &Suspects,
    key: &Key,
    hash: u64,
    entry: &Entry,
) -> PreparedEntry<'a> {
    if state.settings.audit_percent == 0 || !state.view().is_some_and(|view| is_mine(view, key)) {
        return prepared;
    }
    if let Some(suspect) = suspects.get(hash) {
        return prepared.refreshed_by(Timestamp::of(suspect.due));
    }
    let now = state.leases.clock().now();
    let Some(ttl) = entry.remaining(now) else { return prepared };
    let Some(random) = sample(state, hash, entry.loaded) else { return prepared };
    let earliest = MIN_AGE.min(ttl / 4);
    // The last quarter is left for the hit that starts the refresh.
    let latest = ttl - ttl / 4;
    prepared.refreshed_by(Timestamp::of(now).after(earliest + (latest - earliest).mul_f64(random)))
}

/// From when a read starts an audit of the key's entry; `None` if none is planned.
pub(crate) fn next_audit(state: &GroupState, key: &Key, now: Instant) -> Option<Instant> {
    let found = state.find(key.as_bytes(), Origin::Peer, now)?;
    let due = found.entry.freshness.plain_hits_end().unless_never()?.max(now);
    let is_planned =
        state.view().is_some_and(|view| is_mine(view, key)) && time_ahead(state, &found, due).is_some();
    is_planned.then_some(due)
}

/// If only the audit wants the owner's entry refreshed now: the time until an ordinary refresh or load is due.
pub(crate) fn time_ahead(state: &GroupState, found: &FoundEntry, now: Instant) -> Option<Duration> {
    if state.settings.audit_percent == 0 {
        return None;
    }
    let left = found.time_left(now);
    let ttl = left + now.saturating_duration_since(found.entry.freshness.loaded().instant());
    left.checked_sub(ttl / 100 * state.settings.early_refresh_percent).filter(|time| *time > MIN_TIME_AHEAD)
}
