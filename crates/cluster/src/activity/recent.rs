//! Counts per-key events and load latencies over the current and the previous period.
//!
//! The counts are HeavyKeeper sketches: they have a fixed size, and rare keys do not displace frequent ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ahash::RandomState;
use groupcache_store::scale::Scale;
use heavykeeper::BucketedTopK;
use tokio::time::Instant;

use crate::activity::sample::{MANY_HITS, SOME_HITS};

/// Rates are averaged over one to two periods.
pub(super) const PERIOD: Duration = Duration::from_secs(30);

/// The minimum averaging time, so that a group's first Get does not report an absurd rate.
const MIN_SPAN: Duration = Duration::from_secs(1);

/// The first this many Gets of a period are recorded exactly, so that trying a few keys by hand shows exact counts. The
/// next this many samples represent [`SOME_HITS`] hits each, and all later ones [`MANY_HITS`].
pub(super) const EXACT_GETS: u64 = 4096;

/// The number of top keys that a sketch reports.
const NAMED_KEYS: usize = 32;

/// The buckets of a sketch, and the keys that each one counts: 16 KiB at full scale.
const BUCKETS: usize = 256;
const KEYS_IN_BUCKET: usize = 4;

/// With fewer, the named keys would crowd each other out.
const MIN_BUCKETS: usize = 64;

/// A key that finds its bucket full lowers the smallest count `n` there with this probability to the power of `n`.
const DECAY: f64 = 0.9;

/// Longer keys are truncated, which bounds the memory of the sketches.
pub const MAX_KEY_BYTES: usize = 1024;

/// What is counted of a key. Each has a sketch of its own, because a sketch forgets large increments too slowly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// One Get of an application.
    Get,
    /// `SOME_HITS` hits of applications.
    SomeHits,
    /// `MANY_HITS` of them.
    ManyHits,
    /// A Get of an application has to wait. It is also counted as a [`Event::Get`].
    Wait,
    /// A call of the loader.
    Load,
}

impl Event {
    /// The events that hits are recorded as, from the finest sampling rate to the coarsest.
    pub(super) const OF_HITS: [Event; 3] = [Event::Get, Event::SomeHits, Event::ManyHits];

    /// The Gets that it stands for.
    pub(super) const fn gets(self) -> u8 {
        match self {
            Event::SomeHits => SOME_HITS,
            Event::ManyHits => MANY_HITS,
            Event::Get | Event::Wait | Event::Load => 1,
        }
    }
}

/// The events of a key per second.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyRates {
    /// One byte more than [`MAX_KEY_BYTES`] if the key is longer than that.
    pub key: Vec<u8>,
    /// Client Gets.
    pub gets: f64,
    /// Client Gets that had to wait.
    pub waits: f64,
    /// Loader calls.
    pub loads: f64,
}

#[derive(Default)]
struct Period {
    /// By [`Event`]. A sketch is made for its first event.
    sketches: [Option<Box<BucketedTopK<Vec<u8>>>>; 5],
    /// Loads by their rounded duration.
    load_times: BTreeMap<Duration, u64>,
    /// How often each [`Event`] was recorded.
    notes: [u64; 5],
}

pub(super) struct Recent {
    hasher: RandomState,
    buckets: usize,
    /// The current period, and the one before.
    periods: [Period; 2],
    /// When the first event that is still counted may have happened, and when the current period ends.
    times: Option<(Instant, Instant)>,
}

impl Recent {
    pub(super) fn new(hasher: RandomState, scale: Scale) -> Self {
        let buckets = scale.apply(BUCKETS).max(MIN_BUCKETS);
        Recent { hasher, buckets, periods: Default::default(), times: None }
    }

    /// The memory of the sketches.
    pub(super) fn bytes(&self) -> usize {
        let sketches = self.periods.iter().flat_map(|period| &period.sketches).flatten();
        sketches.map(|sketch| sketch.mem_bytes(Vec::capacity)).sum()
    }

    /// Starts a new period if the current one is over. Restarts the averaging time if there are no events.
    pub(super) fn advance(&mut self, now: Instant) {
        let is_empty = self.periods.iter().flat_map(|period| &period.sketches).all(Option::is_none);
        match self.times.filter(|_| !is_empty) {
            Some((_, ends)) if now < ends => {}
            Some((_, ends)) if now < ends + PERIOD => {
                self.periods[1] = std::mem::take(&mut self.periods[0]);
                self.times = Some((ends - PERIOD, ends + PERIOD));
            }
            _ => (self.periods, self.times) = (Default::default(), Some((now, now + PERIOD))),
        }
    }

    /// The event to record the next hits as. Sampling gets coarser as the period gets busier.
    pub(super) fn event_of_hits(&self) -> Event {
        let is_open = |event: &Event| self.periods[0].notes[*event as usize] < EXACT_GETS;
        Event::OF_HITS.into_iter().find(is_open).unwrap_or(Event::ManyHits)
    }

    pub(super) fn add(&mut self, event: Event, key: &[u8]) {
        let new = || {
            Box::new(BucketedTopK::with_hasher(
                NAMED_KEYS,
                self.buckets,
                KEYS_IN_BUCKET,
                DECAY,
                self.hasher.clone(),
            ))
        };
        let period = &mut self.periods[0];
        period.notes[event as usize] += 1;
        period.sketches[event as usize]
            .get_or_insert_with(new)
            .add(&key[..key.len().min(MAX_KEY_BYTES + 1)], 1);
    }

    pub(super) fn add_load(&mut self, key: &[u8], duration: Duration) {
        self.add(Event::Load, key);
        *self.periods[0].load_times.entry(rounded(duration)).or_default() += 1;
    }

    /// The rates of every key that a sketch reports.
    pub(super) fn hot_keys(&self, now: Instant) -> Vec<KeyRates> {
        let span =
            self.times.map_or(MIN_SPAN, |(since, _)| now.saturating_duration_since(since).max(MIN_SPAN));
        let sketches = self.periods.iter().flat_map(|period| period.sketches.iter().flatten());
        let keys: BTreeSet<Vec<u8>> =
            sketches.flat_map(|sketch| sketch.list()).map(|named| named.item).collect();
        let rates = |key: Vec<u8>| {
            let rate = |event: Event| {
                let sketches =
                    self.periods.iter().filter_map(|period| period.sketches[event as usize].as_ref());
                sketches.map(|sketch| sketch.count(&key[..])).sum::<u64>() as f64 / span.as_secs_f64()
            };
            let gets = Event::OF_HITS.into_iter().map(|event| rate(event) * f64::from(event.gets())).sum();
            KeyRates { gets, waits: rate(Event::Wait), loads: rate(Event::Load), key }
        };
        keys.into_iter().map(rates).collect()
    }

    pub(super) fn load_times(&self) -> Vec<(Duration, u64)> {
        let mut times = self.periods[0].load_times.clone();
        for (duration, loads) in &self.periods[1].load_times {
            *times.entry(*duration).or_default() += loads;
        }
        times.into_iter().collect()
    }

    #[cfg(test)]
    pub(super) fn sketch_bytes(&self) -> usize {
        let sketches = self.periods.iter().flat_map(|period| period.sketches.iter().flatten());
        sketches.map(|sketch| sketch.mem_bytes(Vec::capacity)).sum()
    }
}

/// Rounds up to microseconds with four significant bits, so that there are eight durations for each doubling.
fn rounded(duration: Duration) -> Duration {
    let micros = u32::try_from(duration.as_micros()).unwrap_or(u32::MAX).max(1);
    Duration::from_micros(u64::from(micros).next_multiple_of(1 << micros.ilog2().saturating_sub(3)))
}
