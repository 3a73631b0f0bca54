//! The per-node step of an invalidation: increments generations, drops copies, opens windows and detaches flights.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::direct::PlacementId;
use groupcache_cluster::peer::{KeyPositions, PurgeTarget};
use groupcache_cluster::rules;
use groupcache_cluster::selector::Selector;
use groupcache_cluster::stats::Count;
use groupcache_store::metadata::Item;
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::Key;
use thiserror::Error;
use tokio::time::Instant;

use crate::cache::LocalCache;
use crate::cache::audit_schedule::schedule;
use crate::generation::{Generation, Generations, PurgeEffect, TooManyChanges};
use crate::invalidation::sweep::Sweeper;
use crate::lending::pending::PendingHolders;
use crate::predictor::Cause;
use crate::state::CacheKind;
use crate::ttl::Ttls;

/// The result of a purge on one node.
#[derive(Debug, Default)]
pub struct Purged {
    /// The generation for the store of a Set; 0 if none may follow.
    pub generation: u64,
    /// The clients that may still serve copies.
    pub holders: PendingHolders,
    /// For a direct write: the keys that other nodes than the replicas may have; `None` if this node cannot tell.
    pub marked: Option<KeyPositions>,
}

/// Why the value of a Set was neither stored nor superseded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum StoreError {
    /// It is unknown whether the key has been purged since.
    #[error(transparent)]
    TooManyChanges(#[from] TooManyChanges),
    /// Another node may have copied what was loaded since a direct purge, and would keep it (D3).
    #[error("another node has fetched the key since its purge")]
    Marked,
}

/// Drops keys, opens their windows (K1, K2), and invalidates the copies in clients (N2).
pub(crate) fn purge(
    cache: &Arc<LocalCache>,
    what: &PurgeTarget,
    window: Duration,
    source_version: Option<u64>,
    store_follows: bool,
) -> Purged {
    let now = cache.leases.clock().now();
    let effect = PurgeEffect { min_version: source_version, ..effect_of(cache, now, window, store_follows) };
    let generation = purge_here(cache, what, now, effect, source_version);
    cache.notify_listeners(what, window);
    Purged { generation, holders: cache.invalidate_loans(what), marked: None }
}

/// A replica's part in a direct write: purges the keys, and reports which of them other nodes may have (D3).
pub(crate) fn purge_as_replica(
    cache: &Arc<LocalCache>,
    placement: PlacementId,
    keys: &Arc<[Key]>,
    window: Duration,
    store_follows: bool,
) -> Purged {
    let now = cache.leases.clock().now();
    cache.grant_policy.count_purges(keys.len());
    let mut marked = KeyPositions::NONE;
    for (at, key) in keys.iter().enumerate() {
        // All members know the source version of an earlier write, and this one must clear it.
        if cache.generations.is_outdated(cache.hasher.hash_one(key), Some(0)) {
            marked.insert(at);
        }
    }
    // D7: a process restricts itself only after the grants from before its start have expired. Until then it may lack
    // marks, and a direct write would miss the copies behind them.
    let knows_marks =
        cache.state.load().restriction.as_ref().is_some_and(|set| set.placement == Some(placement));
    let purged = purge(cache, &PurgeTarget::Keys(keys.clone()), window, None, store_follows);
    // After the purge, so that every fetch that has read the old value has left its mark.
    for (at, key) in keys.iter().enumerate() {
        if cache.is_marked(key, now) {
            marked.insert(at);
        }
    }
    Purged { marked: knows_marks.then_some(marked), ..purged }
}

/// Purges the keys of a batch in their order. Those at the positions `sets` get a value afterwards. Returns the
/// generation of each key, and the clients that may still serve copies.
pub(crate) fn purge_batch(
    cache: &Arc<LocalCache>,
    keys: &Arc<[Key]>,
    sets: KeyPositions,
    window: Duration,
) -> (Vec<u64>, PendingHolders) {
    let now = cache.leases.clock().now();
    let effect = effect_of(cache, now, window, true);
    let mut generations = Vec::with_capacity(keys.len());
    for (at, key) in keys.iter().enumerate() {
        let effect = PurgeEffect { store_follows: sets.contains(at), ..effect };
        generations.push(purge_key(cache, key, now, effect).to_number());
    }
    cache.count_many(Count::PurgedKeys, keys.len() as u64);
    let what = PurgeTarget::Keys(keys.clone());
    cache.notify_listeners(&what, window);
    (generations, cache.invalidate_loans(&what))
}

fn effect_of(cache: &LocalCache, now: Instant, window: Duration, store_follows: bool) -> PurgeEffect {
    let at = if store_follows { cache.tombstones.checkpoint(now).at } else { Timestamp::MIN };
    PurgeEffect { window, lag: cache.state.load().settings.source_lag, min_version: None, store_follows, at }
}

fn purge_here(
    cache: &Arc<LocalCache>,
    what: &PurgeTarget,
    now: Instant,
    effect: PurgeEffect,
    source_version: Option<u64>,
) -> u64 {
    match what {
        PurgeTarget::Group => {
            purge_all(cache, now, effect);
            0
        }
        PurgeTarget::Matching(selector) => {
            purge_matching(cache, selector, effect.window);
            0
        }
        PurgeTarget::Keys(keys) => {
            let last = keys.iter().map(|key| purge_key(cache, key, now, effect)).last();
            cache.count_many(Count::PurgedKeys, keys.len() as u64);
            match &keys[..] {
                [key]
                    if source_version.is_none()
                        || !cache.generations.is_outdated(cache.hasher.hash_one(key), source_version) =>
                {
                    last.map_or(0, Generation::to_number)
                }
                _ => 0,
            }
        }
    }
}

fn purge_key(cache: &Arc<LocalCache>, key: &Key, now: Instant, effect: PurgeEffect) -> Generation {
    let hash = cache.hasher.hash_one(key);
    let drop_copies = || cache.state.load().caches.remove(key.as_bytes());
    if !rules::raises_generation_first() {
        drop_copies();
        return raise_generation_late(cache, key, now, effect);
    }
    let may_store = effect.store_follows && cache.state.load().may_hold(key.as_bytes());
    let generation = cache.generations.purge(hash, now, effect, drop_copies);
    // A direct Remove may skip this node before the value arrives, so a second purge stands in for it. The restriction
    // is checked on both sides of the first one, because it may begin or end in between.
    if effect.store_follows && !(may_store && cache.state.load().may_hold(key.as_bytes())) {
        cache.generations.purge(hash, now, effect, || ());
    }
    cache.recorder.note_purge(hash);
    cache.suspects.note_purge(hash);
    cache.predictor.note_purge(key, &cache.state.load());
    cache.load_flights.forget(key, hash);
    cache.fetch_flights.forget(key, hash);
    generation
}

/// The mistake that [`rules::raises_generation_first`] prevents, for the simulation: a result that arrives between
/// the drop and the late raise is cached.
fn raise_generation_late(
    cache: &Arc<LocalCache>,
    key: &Key,
    now: Instant,
    effect: PurgeEffect,
) -> Generation {
    let group = cache.clone();
    let key = key.clone();
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(1)).await;
        let hash = group.hasher.hash_one(&key);
        group.generations.purge(hash, now, effect, || ());
        group.load_flights.forget(&key, hash);
        group.fetch_flights.forget(&key, hash);
    });
    Generation::from_number(u64::MAX)
}

/// Purges all keys: the caches are replaced by empty ones, and the old ones are freed in the background.
fn purge_all(cache: &LocalCache, now: Instant, effect: PurgeEffect) {
    let _guard = cache.update_lock.lock();
    cache.drop_everything(|generations: &Generations| generations.purge_all(now, effect));
    cache.count(Count::Flushes);
}

/// Purges tags and prefixes: their entries are hidden at once, and freed in the background (T1).
fn purge_matching(cache: &Arc<LocalCache>, selector: &Selector, window: Duration) {
    let _guard = cache.update_lock.lock();
    let caches = &cache.state.load().caches;
    if caches.unswept().is_none() {
        Sweeper::spawn(cache, caches);
    }
    let hide = |at| caches.hide(at, &cache.tombstones);
    let unswept = caches.unswept().map(|purges| *purges.start());
    let merged = cache.tombstones.add(selector, window, unswept, || cache.leases.clock().now(), hide);
    if merged.zip(caches.unswept()).is_some_and(|(merged, unswept)| unswept.contains(&merged)) {
        cache.count(Count::TombstoneOverflows);
    }
    cache.count_many(Count::PurgedTags, (selector.tags().len() + selector.prefixes().len()) as u64);
}

/// Stores the value of a Set, unless the key, a prefix of it or one of the value's tags has been purged since the purge
/// that returned `generation`. `is_direct`: that purge has reached only the key's replicas.
pub(crate) fn store(
    cache: &LocalCache,
    key: &Key,
    entry: &Item,
    generation: u64,
    is_direct: bool,
) -> Result<bool, StoreError> {
    let hash = cache.hasher.hash_one(key);
    let now = cache.leases.clock().now();
    let state = cache.state.load_full();
    let ttls = Ttls::of(&state.settings);
    let entry = &*ttls.cap(entry, now);
    let policy = state.aging_policy(CacheKind::Main, key, &entry.metadata);
    let second = cache.leases.second(now);
    let Some(prepared) = state.caches.main.prepare(key, entry, policy, second, now) else {
        cache.count(Count::NoRoom);
        return Ok(true);
    };
    let compressed = state.caches.main.compress(&prepared);
    let prepared = prepared.with_compressed(compressed.as_ref());
    let prepared = schedule(prepared, &state, &cache.suspects, key, hash, entry);
    let own_purge = cache.generations.purged_at(hash);
    // While a node waits for renewals under a new membership, it serves nothing, but misses no purge (G2).
    let is_renewing = !state.serves(now) && cache.leases.covered_until().is_some_and(|until| now < until);
    let bytes = prepared.stored_bytes();
    let mut is_marked = false;
    let mut is_inserted = false;
    let put = || {
        // The current entry is dropped in any case, because it is older.
        let present = cache.state.load();
        present.caches.remove(key.as_bytes());
        is_marked = is_direct && cache.is_marked(key, now);
        let is_purged = cache.tombstone_of(key, entry).is_after(own_purge);
        let is_unchanged = Arc::ptr_eq(&present.caches, &state.caches) && Ttls::of(&present.settings) == ttls;
        if is_marked || is_purged {
            return;
        }
        if is_unchanged && (present.serves(now) || (is_renewing && !state.is_suspended())) {
            is_inserted = present.caches.main.insert(prepared, now);
        } else {
            cache.count(Count::SetsNotStored);
        }
    };
    let stored =
        cache.generations.store(hash, Generation::from_number(generation), entry.source_version, now, put)?;
    if is_marked {
        return Err(StoreError::Marked);
    }
    if is_inserted {
        cache.note_insert(&state, CacheKind::Main, key, entry, bytes, Cause::Write);
    }
    if stored {
        cache.load_flights.forget(key, hash);
        cache.fetch_flights.forget(key, hash);
        // If the value has arrived after the window, the entry that it replaces may have been lent (N9).
        if cache.loans.was_enabled() {
            cache.invalidate_loans(&PurgeTarget::Keys(Arc::from([key.clone()])));
        }
    }
    Ok(stored)
}
