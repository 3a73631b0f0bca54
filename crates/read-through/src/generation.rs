//! Per-key purge generations, which stop a value read before a purge from being cached after it.
//!
//! **Generation check (K1).** A purge increments the key's generation and drops its copies under one lock, and a result
//! is checked and inserted under the same lock. Otherwise a purge could slip in between the check and the insert.
//!
//! **Windows (K2).** For a while after a purge, a *fetch* may return the old value from an owner that has not been
//! purged yet. `PurgeState::in_window` marks such a fetch: it answers the Get that started it, but is neither cached
//! nor shared.
//!
//! **Replication lag.** A source that reads from replicas may return the old value for a while after a purge.
//! `PurgeState::in_lag` marks such a load: other Gets may join it, but its result is not cached.
//!
//! **Source versions.** A purge may carry the source's own version of the key. Results with a lower version are not
//! cached, whenever they were loaded. A purge without a version clears it, because a recreated row or a restored
//! database may restart from a lower version. The version is also lost on restart, and when its record is evicted:
//! after its window and lag have ended, or when the stripe is full of open records that also have versions.
//!
//! **Sets.** A value is stored only if its key has not been purged since the Set's own purge. That purge's record is
//! pinned until the value arrives, because without it a purge of another key would be indistinguishable from one of
//! this key.
//!
//! All of this is per key, so a purge never affects the copies or flights of other keys. The table of purged keys is
//! bounded. A full stripe evicts its oldest record, which then applies to all keys without a record. If its window was
//! still open, the whole stripe inherits the window, and this is counted. A stripe is also full if it would have to
//! grow while the node's tables are at their ceiling.
//!
//! Lock order: a stripe's lock is taken first and alone. Only store operations, checks of tombstones and atomics run
//! under it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_memory::table_budget::{Table, TableBudget, TableCharge};
use groupcache_store::scale::Scale;
use groupcache_store::timestamp::Timestamp;
use thiserror::Error;
use tokio::time::Instant;

use crate::cache::tombstones::Checkpoint;
use crate::sync::{Mutex, shards};
use groupcache_cluster::rules;

/// Locks of one group at full scale: enough that writers on 64 cores rarely wait for each other. They take 128 KiB.
const STRIPES: usize = shards(1024);

/// Purged keys on record in one stripe. All stripes together hold 32,768 open windows or versions, in 4 MiB.
const MAX_RECORDS: usize = 32;

/// The limit while records are pinned by pending Sets: more than all nodes of a large cluster run concurrently. They
/// take at most 16 MiB.
const MAX_AWAITED: usize = 128;

/// What a record takes, with the allocator's rounding and the gaps that growing stripes leave in the heap.
const RECORD_BYTES: usize = size_of::<PurgeRecord>() + 40;

/// The number of purges of a stripe at some moment. Only generations of the same key may be compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation(u64);

impl Generation {
    /// The number that is sent to the node that coordinates a Set.
    pub(crate) fn to_number(self) -> u64 {
        self.0
    }

    /// The generation of a number that [`Generation::to_number`] gave.
    pub(crate) fn from_number(number: u64) -> Self {
        Generation(number)
    }
}

/// The generation of each stripe at one moment.
pub(crate) struct Cutoff(Vec<u64>);

/// What the purges of a key mean for a load or fetch that starts now.
#[derive(Clone, Copy, Debug, Default)]
pub struct PurgeState {
    /// The current generation. The result may be cached while no later purge of the key comes.
    pub(crate) generation: Generation,
    /// The generation of the key's last purge. A flight that started in an older one must not be joined.
    pub(crate) last_purge: Generation,
    /// True while the key's window is open (K2).
    pub(crate) in_window: bool,
    /// True while the source may still return the value from before the key's last purge.
    pub(crate) in_lag: bool,
    /// Its place among the purges of tags and prefixes. The cache fills it in.
    pub(crate) checkpoint: Checkpoint,
}

/// What applies to a key after a purge.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PurgeEffect {
    /// How long the key's window stays open.
    pub(crate) window: Duration,
    /// How long the source may return old values.
    pub(crate) lag: Duration,
    /// Results with a lower version of the source are not cached; `None`: the purge states no version.
    pub(crate) min_version: Option<u64>,
    /// True if [`Generations::store`] follows, because the purge belongs to a Set.
    pub(crate) store_follows: bool,
    /// Then: the purge's place among those of tags and prefixes.
    pub(crate) at: Timestamp,
}

/// A Set failed because the record of its purge was evicted, so a later purge cannot be ruled out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("too many concurrent writes; retry the Set")]
pub struct TooManyChanges;

/// The generations of one group's keys. Keys are identified by a 64-bit hash. Two keys with the same hash share their
/// purges, which is safe.
#[derive(Debug)]
pub(crate) struct Generations {
    stripes: Box<[Stripe]>,
    overflows: AtomicU64,
    /// For the records of all stripes.
    charge: TableCharge,
}

/// One lock and the purges that it guards, on cache lines of their own.
#[derive(Debug)]
#[repr(align(128))]
struct Stripe(Mutex<StripePurges>);

#[derive(Debug)]
struct StripePurges {
    /// The number of purges so far, which is the current generation of every key here.
    count: u64,
    /// The last purge of all keys.
    all_purged: u64,
    /// Keys without a record count as purged at this generation: that of the newest record that was dropped.
    floor: u64,
    /// The latest end of a lag among the records that were dropped.
    floor_lag: Instant,
    /// The window and lag that apply to every key here.
    open: OpenUntil,
    /// The last purges of single keys, at most [`MAX_RECORDS`] beside those that are still needed.
    records: Vec<PurgeRecord>,
    /// How many stripes of a full table it replaces. It keeps as many needed records as they would.
    weight: usize,
}

#[derive(Debug)]
struct PurgeRecord {
    hash: u64,
    purged: u64,
    /// The generation of the purge before that one.
    previous: u64,
    open: OpenUntil,
    /// The highest version that a purge has specified; see [`PurgeEffect::min_version`].
    min_version: Option<u64>,
    /// True until the value of a Set has come. It counts only while the window is open.
    awaits_store: bool,
    /// See [`PurgeEffect::at`].
    at: Timestamp,
}

impl PurgeRecord {
    fn has_version(&self) -> bool {
        self.min_version > Some(0)
    }

    /// True if a purge has specified a higher version than this one. A result without a version is never outdated.
    fn outdates(&self, version: Option<u64>) -> bool {
        version.zip(self.min_version).is_some_and(|(version, min)| version < min)
    }
}

/// When a window closes, and when the source no longer lags.
#[derive(Clone, Copy, Debug)]
struct OpenUntil {
    window: Instant,
    lag: Instant,
}

impl OpenUntil {
    fn from(now: Instant, effect: PurgeEffect) -> Self {
        OpenUntil { window: after(now, effect.window), lag: after(now, effect.lag) }
    }

    fn extend(&mut self, other: OpenUntil) {
        self.window = self.window.max(other.window);
        self.lag = self.lag.max(other.lag);
    }

    fn is_closed(&self, now: Instant) -> bool {
        self.window <= now && self.lag <= now
    }
}

impl Generations {
    /// A process begins as if every key had just been purged: all windows and lags are open (K4).
    pub(crate) fn new(now: Instant, effect: PurgeEffect, scale: Scale, tables: &TableBudget) -> Self {
        let effect = rules::initial_window(effect);
        let count = scale.apply(STRIPES);
        let stripe = || {
            let purges = StripePurges {
                count: 0,
                all_purged: 0,
                floor: 0,
                floor_lag: now,
                open: OpenUntil::from(now, effect),
                records: Vec::new(),
                weight: STRIPES / count,
            };
            Stripe(Mutex::new(purges))
        };
        let stripes = (0..count).map(|_| stripe()).collect();
        Generations { stripes, overflows: AtomicU64::new(0), charge: tables.charge(Table::Invalidations) }
    }

    /// The state for a load or fetch of the key that starts now.
    pub(crate) fn purge_state(&self, hash: u64, now: Instant) -> PurgeState {
        let purges = self.stripe(hash).lock();
        let record = purges.records.iter().find(|record| record.hash == hash);
        let open = |until: fn(&OpenUntil) -> Instant| {
            now < until(&purges.open) || record.is_some_and(|record| now < until(&record.open))
        };
        PurgeState {
            generation: Generation(purges.count),
            last_purge: Generation(purges.last_purge(record)),
            in_window: rules::is_in_window(open(|open| open.window)),
            in_lag: open(|open| open.lag),
            checkpoint: Checkpoint::default(),
        }
    }

    /// True if all keys were purged at once since this generation of the key.
    pub(crate) fn were_all_purged_since(&self, hash: u64, generation: Generation) -> bool {
        self.stripe(hash).lock().all_purged > generation.0
    }

    /// From this time on, the source has had the change that caused the key's last purge.
    pub(crate) fn lag_end(&self, hash: u64) -> Instant {
        let purges = self.stripe(hash).lock();
        let record = purges.records.iter().find(|record| record.hash == hash);
        record.map_or(purges.floor_lag, |record| record.open.lag).max(purges.open.lag)
    }

    /// Runs `keep` if the key was not purged since `generation` and `version` is not outdated. No purge of the key can
    /// come in between (K1).
    pub(crate) fn if_current<R>(
        &self,
        hash: u64,
        generation: Generation,
        version: Option<u64>,
        keep: impl FnOnce() -> R,
    ) -> Option<R> {
        let purges = self.stripe(hash).lock();
        let record = purges.records.iter().find(|record| record.hash == hash);
        let too_old = record.is_some_and(|record| record.outdates(version));
        rules::may_keep_result(purges.last_purge(record) <= generation.0 && !too_old).then(keep)
    }

    /// Raises the key's generation, opens its window and runs `drop_copies`. No result can be cached in between (K1,
    /// K2). Returns the new generation.
    pub(crate) fn purge(
        &self,
        hash: u64,
        now: Instant,
        effect: PurgeEffect,
        drop_copies: impl FnOnce(),
    ) -> Generation {
        let mut purges = self.stripe(hash).lock();
        if !purges.record_purge(hash, now, effect, &self.charge) {
            self.overflows.fetch_add(1, Ordering::Relaxed);
        }
        drop_copies();
        Generation(purges.count)
    }

    /// True if a purge of the key has specified a higher version than this one.
    pub(crate) fn is_outdated(&self, hash: u64, version: Option<u64>) -> bool {
        let purges = self.stripe(hash).lock();
        let record = purges.records.iter().find(|record| record.hash == hash);
        record.is_some_and(|record| record.outdates(version))
    }

    /// True between the purge of a Set and the arrival of its value, but only while the window is open.
    pub(crate) fn awaits_store(&self, hash: u64, now: Instant) -> bool {
        let purges = self.stripe(hash).lock();
        purges
            .records
            .iter()
            .any(|record| record.hash == hash && record.awaits_store && now < record.open.window)
    }

    /// True if the purge that returned `own` is certainly the key's only one after `since`.
    pub(crate) fn is_only_purge(&self, hash: u64, since: Generation, own: Generation) -> bool {
        let purges = self.stripe(hash).lock();
        let record = purges.records.iter().find(|record| record.hash == hash);
        record
            .is_some_and(|record| record.purged == own.0 && record.previous.max(purges.all_purged) <= since.0)
    }

    /// The [`PurgeEffect::at`] of the key's last purge; the earliest time if that is not on record.
    pub(crate) fn purged_at(&self, hash: u64) -> Timestamp {
        let purges = self.stripe(hash).lock();
        purges.records.iter().find(|record| record.hash == hash).map_or(Timestamp::MIN, |record| record.at)
    }

    /// Returns when all results that have passed their checks so far are inserted.
    pub(crate) fn wait_for_inserts(&self) {
        self.stripes.iter().for_each(|stripe| drop(stripe.0.lock()));
    }

    /// Runs `put` if the key has not been purged since the purge that returned `generation`, and invalidates all
    /// earlier loads so that they cannot overwrite the value. Returns false if a later purge intervened.
    ///
    /// # Errors
    /// If the purge's record was evicted.
    pub(crate) fn store(
        &self,
        hash: u64,
        generation: Generation,
        version: Option<u64>,
        now: Instant,
        put: impl FnOnce(),
    ) -> Result<bool, TooManyChanges> {
        let mut purges = self.stripe(hash).lock();
        let record = purges.records.iter().find(|record| record.hash == hash);
        let too_old = record.is_some_and(|record| record.outdates(version));
        if purges.last_purge(record) > generation.0 || too_old {
            let is_certain = record.is_some() || purges.all_purged > generation.0;
            return if is_certain { Ok(false) } else { Err(TooManyChanges) };
        }
        // This opens no window, because no node has anything older to fetch. The stated version stays.
        let min_version = record.and_then(|record| record.min_version);
        let effect = PurgeEffect { min_version, ..PurgeEffect::default() };
        if !purges.record_purge(hash, now, effect, &self.charge) {
            self.overflows.fetch_add(1, Ordering::Relaxed);
        }
        put();
        Ok(true)
    }

    /// Raises every key's generation: no load or fetch that is in flight will be cached (S1, G2). Windows stay as they
    /// are.
    pub(crate) fn raise_all(&self) {
        for stripe in &self.stripes {
            let mut purges = stripe.0.lock();
            purges.count += 1;
            purges.all_purged = purges.count;
        }
    }

    /// Separates the flights that start from now on from the earlier ones, but invalidates none.
    pub(crate) fn cut(&self) -> Cutoff {
        let mut generations = Vec::with_capacity(self.stripes.len());
        for stripe in &self.stripes {
            let mut purges = stripe.0.lock();
            purges.count += 1;
            generations.push(purges.count);
        }
        Cutoff(generations)
    }

    /// No flight from before the cutoff will be cached or joined.
    pub(crate) fn invalidate_before(&self, cutoff: Cutoff) {
        for (stripe, generation) in self.stripes.iter().zip(cutoff.0) {
            let mut purges = stripe.0.lock();
            purges.all_purged = purges.all_purged.max(generation);
        }
    }

    /// Purges all keys: raises their generations and opens their windows (K1, K2). The caller drops the copies
    /// afterwards.
    pub(crate) fn purge_all(&self, now: Instant, effect: PurgeEffect) {
        for stripe in &self.stripes {
            let mut purges = stripe.0.lock();
            purges.count += 1;
            purges.all_purged = purges.count;
            purges.open.extend(OpenUntil::from(now, effect));
            if effect.min_version.is_none() {
                for record in &mut purges.records {
                    record.min_version = None;
                }
            }
        }
    }

    /// The number of purges that found their stripe full of open windows, and opened one for the whole stripe.
    pub(crate) fn overflows(&self) -> u64 {
        self.overflows.load(Ordering::Relaxed)
    }

    /// Frees the records without a version whose window and lag had ended by this time.
    pub(crate) fn trim(&self, ended_by: Instant) {
        if self.charge.bytes() == 0 {
            return;
        }
        for stripe in &self.stripes {
            stripe.0.lock().trim(ended_by, &self.charge);
        }
    }

    /// The memory beside the records, which hold a charge of their own.
    pub(crate) fn fixed_bytes(&self) -> usize {
        size_of_val(&*self.stripes)
    }

    fn stripe(&self, hash: u64) -> &Mutex<StripePurges> {
        // Their number is a power of two.
        &self.stripes[hash as usize & (self.stripes.len() - 1)].0
    }
}

impl StripePurges {
    /// The generation of the key's last purge, given the key's record.
    fn last_purge(&self, record: Option<&PurgeRecord>) -> u64 {
        record.map_or(self.floor, |record| record.purged).max(self.all_purged)
    }

    /// Records a purge. Returns false if this evicted an open window, which then applies to the whole stripe.
    fn record_purge(&mut self, hash: u64, now: Instant, effect: PurgeEffect, charge: &TableCharge) -> bool {
        self.count += 1;
        let purged = self.count;
        let open = OpenUntil::from(now, effect);
        let PurgeEffect { min_version, store_follows: awaits_store, at, .. } = effect;
        if let Some(record) = self.records.iter_mut().find(|record| record.hash == hash) {
            record.previous = record.purged;
            record.purged = purged;
            record.open.extend(open);
            record.awaits_store = awaits_store;
            record.at = at;
            // Purges that state versions may arrive out of order.
            record.min_version =
                min_version.map(|stated| record.min_version.map_or(stated, |known| known.max(stated)));
            return true;
        }
        let previous = self.floor;
        let may_grow = self.records.len() < self.records.capacity() || charge.may_grow();
        let had_space = (may_grow && self.records.len() < MAX_RECORDS) || self.drop_record(now, may_grow);
        let before = self.record_bytes();
        self.records.push(PurgeRecord { hash, purged, previous, open, min_version, awaits_store, at });
        charge.resize_part(before, self.record_bytes());
        had_space
    }

    fn record_bytes(&self) -> usize {
        self.records.capacity() * RECORD_BYTES
    }

    fn trim(&mut self, ended_by: Instant, charge: &TableCharge) {
        for at in (0..self.records.len()).rev() {
            let record = &self.records[at];
            if record.open.is_closed(ended_by) && !record.has_version() {
                self.merge_record(at);
            }
        }
        let before = self.record_bytes();
        let length = self.records.len();
        self.records.shrink_to(if length == 0 { 0 } else { length.next_power_of_two() });
        charge.resize_part(before, self.record_bytes());
    }

    /// Removes a record. Its purge then applies to all keys without one.
    fn merge_record(&mut self, at: usize) -> PurgeRecord {
        let dropped = self.records.swap_remove(at);
        self.floor = self.floor.max(dropped.purged);
        self.floor_lag = self.floor_lag.max(dropped.open.lag);
        dropped
    }

    /// Evicts the least useful record: preferably one whose window has closed, then one without a version (which is
    /// stored nowhere else), then the oldest. Returns false if its window was open, which then applies to the whole
    /// stripe.
    ///
    /// Its purge then applies to all keys without a record, so older flights still fail the generation check. The only
    /// cost is that older results for those keys are not cached either.
    fn drop_record(&mut self, now: Instant, may_grow: bool) -> bool {
        let need = |record: &PurgeRecord| {
            let is_open = !record.open.is_closed(now);
            (is_open && record.awaits_store, is_open, record.has_version(), record.purged)
        };
        let least = (0..self.records.len()).min_by_key(|at| need(&self.records[*at]));
        let Some(at) = least else { return true };
        let (is_awaited, is_open, has_version, _) = need(&self.records[at]);
        let limit = if is_awaited { MAX_AWAITED } else { MAX_RECORDS };
        // A Set would fail without its record, so that one stays even at the ceiling.
        let stays = is_awaited || (may_grow && (is_open || has_version));
        if stays && self.records.len() < limit * self.weight {
            return true;
        }
        let dropped = self.merge_record(at);
        if is_open {
            self.open.extend(dropped.open);
        }
        !is_open
    }
}

#[cfg(test)]
#[cfg(feature = "shuttle")]
mod schedules;
#[cfg(test)]
mod tests;
