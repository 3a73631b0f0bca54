//! Predicts a group's loads at other memory budgets. `docs/design/sizing.md` has the method.
//!
//! This module decides which accesses reach the `miniatures`, so that hits stay cheap, and turns their misses into
//! curves. Keys are identified by their hash in the main cache, which a hit has computed anyway.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use groupcache_cluster::prediction::{CURRENT, MEMORY_FACTORS, Prediction};
use groupcache_cluster::stats::{Count, Counters};
use groupcache_store::cache::Limits;
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::cache::tombstones::{Tombstone, Tombstones};
use crate::predictor::miniatures::{EntryShape, HALF, Miniatures, Misses};
use crate::predictor::throttle::HitThrottle;
use crate::state::GroupState;

mod miniatures;
mod throttle;

/// Of [`Prediction::recent`].
const HALF_LIFE: Duration = Duration::from_secs(300);

/// The eviction policy counts no more uses of an entry, so further hits change nothing until its queue has moved on.
const MAX_REPEATS: u8 = 3;

/// Enough that a key rarely shares its counter with a hot one.
const REPEAT_COUNTERS: usize = 8_192;

/// The counters are reset when this fraction of the smallest miniature has been replaced.
const TURNOVER_SHARE: u64 = 16;

/// The predicted loads in [`Prediction::total`] are counters, which must not decrease. If an estimate falls, its
/// counter stays flat until the estimate has caught up. The estimate may fall at most this many sampled misses behind,
/// or the counter would hide later loads for too long.
const MAX_GAP: f64 = 64.0;

/// Why an entry was inserted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A miss or a refresh, which a larger cache might not have had.
    Load,
    /// A Set, a value that a client has offered, or a copy from another node.
    Write,
}

/// An entry that the main cache has taken.
#[derive(Clone, Copy)]
pub(crate) struct Insert<'a> {
    pub(crate) key: &'a Key,
    pub(crate) item: &'a Item,
    /// What it takes there, after compression.
    pub(crate) charge: u64,
    pub(crate) cause: Cause,
}

/// The predictions of one group.
pub(crate) struct Predictor {
    /// Keys with a lower hash are sampled.
    threshold: AtomicU64,
    /// The same for hits, but 0 while they are throttled.
    hit_threshold: AtomicU64,
    /// The simulated hits by hash. A hot key only reads its counter, so threads do not contend for it.
    repeats: Box<[AtomicU8; REPEAT_COUNTERS]>,
    /// Boxed, so that the lock does not share a cache line with fields that hits read.
    simulation: Box<Mutex<Simulation>>,
}

struct Simulation {
    miniatures: Miniatures,
    throttle: HitThrottle,
    /// The indexes of the `repeats` that are in use, and the inserts since they were reset.
    repeated: Vec<u16>,
    inserts: u64,
    /// How many more loads each size would have made than the current one.
    extra_loads: [f64; MEMORY_FACTORS.len()],
    prediction: Prediction,
    predicted_at: Instant,
}

impl Predictor {
    pub(crate) fn new(now: Instant) -> Self {
        let simulation = Simulation {
            miniatures: Miniatures::new(),
            throttle: HitThrottle::new(),
            repeated: Vec::new(),
            inserts: 0,
            extra_loads: Default::default(),
            prediction: Prediction::default(),
            predicted_at: now,
        };
        Predictor {
            threshold: AtomicU64::new(u64::MAX),
            hit_threshold: AtomicU64::new(u64::MAX),
            repeats: Box::new([const { AtomicU8::new(0) }; REPEAT_COUNTERS]),
            simulation: Box::new(Mutex::new(simulation)),
        }
    }

    /// The memory of the simulations.
    pub(crate) fn bytes(&self) -> usize {
        let simulation = self.simulation.lock();
        let repeated = simulation.repeated.capacity() * size_of::<u16>();
        REPEAT_COUNTERS + repeated + simulation.miniatures.bytes() as usize
    }

    /// Whether a hit in the main cache has to be passed to [`Predictor::note_hit`].
    #[inline(always)]
    pub(crate) fn samples_hit(&self, hash: u64) -> bool {
        hash < self.hit_threshold.load(Ordering::Relaxed)
            && self.repeats[repeat_index(hash)].load(Ordering::Relaxed) < MAX_REPEATS
    }

    #[cold]
    #[inline(never)]
    pub(crate) fn note_hit(&self, key: &[u8], hash: u64, state: &GroupState, counters: &Counters) {
        let now = state.leases.clock().now();
        let simulation = &mut *self.simulation.lock();
        if !self.samples_hit(hash) {
            return;
        }
        if self.repeats[repeat_index(hash)].fetch_add(1, Ordering::Relaxed) == 0 {
            simulation.repeated.push(repeat_index(hash) as u16);
        }
        let misses = simulation.miniatures.look_up(hash, Tombstone::default(), now);
        let extra_loads = simulation.count(misses);
        simulation.throttle.spend(extra_loads[HALF], || main_hits(counters));
        if misses.contains(&true)
            && let Some(shape) = shape_of(key, state)
        {
            self.insert(simulation, hash, shape, misses, state, now);
        }
        self.publish_thresholds(simulation);
    }

    /// Records an insert into the main cache.
    pub(crate) fn note_insert(
        &self,
        insert: Insert<'_>,
        state: &GroupState,
        tombstones: &Tombstones,
        counters: &Counters,
    ) {
        let Insert { key, item, charge, cause } = insert;
        let Some(hash) = self.sampled_hash(key, state) else { return };
        // The miniatures know neither keys nor tags. Unless a sweep has reported the key, they learn of its purge here.
        let purge = tombstones.matching(key.as_bytes(), item.metadata.stored_tags());
        let now = state.leases.clock().now();
        let simulation = &mut *self.simulation.lock();
        let mut misses = [true; MEMORY_FACTORS.len()];
        if cause == Cause::Load {
            misses = simulation.miniatures.look_up(hash, purge, now);
            simulation.count(misses);
        }
        self.insert(simulation, hash, EntryShape::of_insert(item, charge), misses, state, now);
        // The next hits on the new entry count. A counter in use stays above zero, so that it is listed only once.
        self.repeats[repeat_index(hash)].fetch_min(1, Ordering::Relaxed);
        simulation.extra_loads[HALF] += simulation.throttle.earn_for_insert(|| main_hits(counters));
        self.publish_thresholds(simulation);
    }

    /// Records a miss that loads nothing. The application may write the key next, which counts no miss.
    pub(crate) fn note_miss(&self, key: &Key, state: &GroupState) {
        let Some(hash) = self.sampled_hash(key, state) else { return };
        let now = state.leases.clock().now();
        let simulation = &mut *self.simulation.lock();
        let misses = simulation.miniatures.look_up(hash, Tombstone::default(), now);
        simulation.count(misses);
    }

    /// Records the purge of a key, which a larger cache may hold even if this one does not.
    pub(crate) fn note_purge(&self, key: &Key, state: &GroupState) {
        if let Some(hash) = self.sampled_hash(key, state) {
            self.simulation.lock().miniatures.remove(hash);
        }
    }

    /// Records that the group's caches were replaced by empty ones.
    pub(crate) fn note_emptied(&self) {
        let simulation = &mut *self.simulation.lock();
        simulation.miniatures.clear();
        self.reset_repeats(simulation);
    }

    /// Brings the curves up to date.
    pub(crate) fn predict(&self, state: &GroupState, counters: &Counters) -> Prediction {
        let simulation = &mut *self.simulation.lock();
        let now = state.leases.clock().now();
        let elapsed = now.saturating_duration_since(simulation.predicted_at);
        simulation.predicted_at = now;
        simulation.extra_loads[HALF] += simulation.throttle.earn_for_time(elapsed, main_hits(counters));
        simulation.miniatures.resize(main_limits(state), now);
        self.publish_thresholds(simulation);

        let loads = measured_loads(counters) as f64;
        let max_gap = MAX_GAP / simulation.miniatures.rate();
        let Prediction { total, recent, .. } = &mut simulation.prediction;
        let before = *total;
        total.gets = total.gets.max(own_gets(counters) as f64);
        for (total, extra) in total.loads.iter_mut().zip(&mut simulation.extra_loads) {
            *extra = extra.max(*total - loads - max_gap);
            *total = total.max(loads + *extra);
        }
        recent.decay_and_add(elapsed.div_duration_f64(HALF_LIFE), &total.since(&before));
        simulation.prediction
    }

    fn sampled_hash(&self, key: &Key, state: &GroupState) -> Option<u64> {
        Some(state.caches.main.hash(key.as_bytes()))
            .filter(|hash| *hash < self.threshold.load(Ordering::Relaxed))
    }

    fn insert(
        &self,
        simulation: &mut Simulation,
        hash: u64,
        shape: EntryShape,
        into: Misses,
        state: &GroupState,
        now: Instant,
    ) {
        simulation.miniatures.insert(hash, shape, into, main_limits(state), now);
        simulation.inserts += 1;
        if simulation.inserts > simulation.miniatures.fewest_entries() / TURNOVER_SHARE {
            self.reset_repeats(simulation);
        }
    }

    fn reset_repeats(&self, simulation: &mut Simulation) {
        simulation.inserts = 0;
        for index in simulation.repeated.drain(..) {
            self.repeats[usize::from(index)].store(0, Ordering::Relaxed);
        }
    }

    fn publish_thresholds(&self, simulation: &Simulation) {
        let threshold = simulation.miniatures.threshold();
        let for_hits = if simulation.throttle.is_paused() { 0 } else { threshold };
        for (published, value) in [(&self.threshold, threshold), (&self.hit_threshold, for_hits)] {
            // Written only when it changes, because all cores read it.
            if published.load(Ordering::Relaxed) != value {
                published.store(value, Ordering::Relaxed);
            }
        }
    }
}

impl Simulation {
    /// Adds the extra loads for which one sampled Get stands, and returns them.
    fn count(&mut self, misses: Misses) -> [f64; MEMORY_FACTORS.len()] {
        let extra =
            misses.map(|miss| (f64::from(miss) - f64::from(misses[CURRENT])) / self.miniatures.rate());
        self.extra_loads.iter_mut().zip(extra).for_each(|(sum, extra)| *sum += extra);
        extra
    }
}

/// It is read from the store, because only that knows what an entry takes after compression.
fn shape_of(key: &[u8], state: &GroupState) -> Option<EntryShape> {
    state.caches.main.read(key, |entry| Some(EntryShape::of(entry)))
}

#[inline(always)]
fn repeat_index(hash: u64) -> usize {
    hash as usize % REPEAT_COUNTERS
}

/// The reads that count at this node, so that each counts once in the cluster: at the owner if that has answered it,
/// and otherwise at the node that the client called. An uncounted call takes the way of a Get, until its value shows
/// the owner what it is.
fn own_gets(counters: &Counters) -> u64 {
    let stats = counters.read();
    let arrived = stats.reads + stats.peer_gets + counters.total(Count::UncountedCalls);
    let elsewhere = counters.total(Count::FetchesAnswered) + counters.total(Count::PeerUnanswered);
    arrived.saturating_sub(elsewhere + counters.total(Count::UncountedLoads))
}

/// The loads at the current size. A failure counts by what it has cost: each Get that it left unanswered, or else the
/// attempt itself. The number of failed loads would not do, because an open circuit breaker fails Gets without any.
fn measured_loads(counters: &Counters) -> u64 {
    let stats = counters.read();
    let loads = stats.loads.saturating_sub(counters.total(Count::UncountedLoads));
    loads + counters.total(Count::Unanswered) + stats.stale_on_error + stats.refresh_failures
}

fn main_hits(counters: &Counters) -> u64 {
    counters.total(Count::MainHits) + counters.total(Count::PeerMainHits)
}

/// The limits of the main cache alone. Hot copies save fetches, not loads.
fn main_limits(state: &GroupState) -> Limits {
    let limits = state.settings.limits(false);
    Limits {
        max_bytes: limits.max_bytes.saturating_sub(state.caches.hot.bytes()),
        max_keys: limits.max_keys.map(|keys| keys.saturating_sub(state.caches.hot.entries())),
        ..Limits::default()
    }
}
