//! Miniature simulations: real caches without values, scaled down by the rate at which keys are sampled.

use std::time::Duration;

use ahash::RandomState;
use groupcache_cluster::prediction::MEMORY_FACTORS;
use groupcache_store::cache::{Caches, Limits, Record};
use groupcache_store::freshness::AgingPolicy;
use groupcache_store::metadata::Item;
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::Instant;

use crate::cache::tombstones::Tombstone;

/// The index of the smallest miniature.
pub(super) const HALF: usize = 0;

/// All miniatures together have one entry, of about 64 bytes, for this much of the group's memory.
const BYTES_PER_ENTRY: u64 = 2 << 10;
const MIN_ENTRIES: u64 = 1_024;
const MAX_ENTRIES: u64 = 16_384;

/// For each miniature, whether it lacks an entry.
pub(super) type Misses = [bool; MEMORY_FACTORS.len()];

/// What a simulation needs to know of an entry.
#[derive(Clone, Copy)]
pub(super) struct EntryShape {
    charge: u64,
    ttl: Option<Duration>,
}

impl EntryShape {
    pub(super) fn of(entry: &Record<'_>) -> Self {
        let expires = entry.freshness().expires().unless_never();
        let ttl = expires.map(|expires| expires.saturating_duration_since(entry.loaded().instant()));
        EntryShape { charge: entry.charge(), ttl }
    }

    pub(super) fn of_insert(entry: &Entry, charge: u64) -> Self {
        let ttl = entry.expires.map(|expires| expires.saturating_duration_since(entry.loaded));
        EntryShape { charge, ttl }
    }
}

pub(super) struct Miniatures {
    /// One for each memory factor, or none before the first insert.
    caches: Vec<Caches>,
    /// The limits of the real cache.
    limits: Limits,
    threshold: u64,
}

impl Miniatures {
    pub(super) fn new() -> Self {
        Miniatures { caches: Vec::new(), limits: Limits::default(), threshold: u64::MAX }
    }

    /// Keys with a lower hash are sampled.
    pub(super) fn threshold(&self) -> u64 {
        self.threshold
    }

    /// The fraction of the keys that is sampled.
    pub(super) fn rate(&self) -> f64 {
        self.threshold as f64 / u64::MAX as f64
    }

    pub(super) fn bytes(&self) -> u64 {
        self.caches.iter().map(|caches| caches.memory().allocated).sum()
    }

    pub(super) fn fewest_entries(&self) -> u64 {
        self.caches.get(HALF).map_or(0, |caches| caches.main.entries())
    }

    /// Simulates a Get. An entry from before the `purge` is dropped.
    pub(super) fn look_up(&self, hash: u64, purge: Tombstone, now: Instant) -> Misses {
        let key = hash.to_be_bytes();
        let now = Timestamp::of(now);
        std::array::from_fn(|index| {
            let Some(Caches { main, .. }) = self.caches.get(index) else { return true };
            let Some(hit) = main.get(&key, 0, || now) else { return true };
            let is_purged = purge.is_after(Timestamp::of(hit.entry().loaded));
            if is_purged {
                main.remove(&key);
            }
            is_purged
        })
    }

    /// Inserts an entry as if it were loaded `now`.
    pub(super) fn insert(
        &mut self,
        hash: u64,
        shape: EntryShape,
        into: Misses,
        limits: Limits,
        now: Instant,
    ) {
        if self.caches.is_empty() {
            // The keys are keyed hashes, and need no secret.
            let empty = |_| Caches::unsharded(Limits::default(), || RandomState::with_seeds(1, 2, 3, 4));
            self.caches = MEMORY_FACTORS.map(empty).into();
            self.resize(limits, now);
        }
        let Ok(key) = Key::new(hash.to_be_bytes().to_vec(), size_of::<u64>()) else { return };
        let expires = shape.ttl.and_then(|ttl| now.checked_add(ttl));
        let item =
            Item::from(Entry { outcome: Outcome::NotFound, loaded: now, expires, source_version: None });
        for (caches, _) in self.caches.iter().zip(into).filter(|(_, is_missing)| *is_missing) {
            if let Some(prepared) = caches.main.prepare(&key, &item, AgingPolicy::default(), 0, now) {
                caches.main.replace(prepared.with_charge(shape.charge), now);
            }
        }
        if self.entries() > self.max_entries() {
            self.resize(limits, now);
        }
    }

    pub(super) fn remove(&self, hash: u64) {
        self.caches.iter().for_each(|caches| caches.main.remove(&hash.to_be_bytes()));
    }

    pub(super) fn clear(&mut self) {
        self.caches.clear();
    }

    /// Follows the limits of the real cache, frees expired entries, and adapts the sampling rate.
    pub(super) fn resize(&mut self, limits: Limits, now: Instant) {
        self.limits = limits;
        self.apply_limits(now);
        if self.threshold < u64::MAX && self.entries_when_full() < self.max_entries() as f64 / 4.0 {
            self.threshold = self.threshold.saturating_mul(2);
            self.apply_limits(now);
        }
        while self.entries() > self.max_entries() {
            self.threshold -= self.threshold / 4;
            self.drop_unsampled();
            self.apply_limits(now);
        }
    }

    fn apply_limits(&self, now: Instant) {
        let scaled = |limit: u64, factor: f64| (limit as f64 * factor * self.rate()).ceil() as u64;
        for (caches, factor) in self.caches.iter().zip(MEMORY_FACTORS) {
            caches.set_limits(Limits {
                max_bytes: scaled(self.limits.max_bytes, factor),
                // More memory does not raise this limit.
                max_keys: self.limits.max_keys.map(|keys| scaled(keys, 1.0)),
                ..Limits::default()
            });
            while caches.maintain(0, now) {}
        }
    }

    fn drop_unsampled(&self) {
        let threshold = self.threshold.to_be_bytes();
        for Caches { main, .. } in &self.caches {
            let mut unsampled: Vec<[u8; 8]> = Vec::new();
            main.for_each(&mut |entry| {
                unsampled.extend(entry.key_bytes().first_chunk().filter(|key| **key >= threshold));
            });
            unsampled.iter().for_each(|key| main.remove(key));
        }
    }

    fn entries(&self) -> u64 {
        self.caches.iter().map(|caches| caches.main.entries()).sum()
    }

    fn max_entries(&self) -> u64 {
        (self.limits.max_bytes / BYTES_PER_ENTRY).clamp(MIN_ENTRIES, MAX_ENTRIES)
    }

    /// How many entries would fit, at the average size of those in the smallest miniature, which are the most recent.
    fn entries_when_full(&self) -> f64 {
        let Some(Caches { main, .. }) = self.caches.get(HALF).filter(|caches| caches.main.entries() > 0)
        else {
            return f64::INFINITY;
        };
        let capacity = self.limits.max_bytes as f64 * self.rate() * MEMORY_FACTORS.iter().sum::<f64>();
        capacity * main.entries() as f64 / main.bytes() as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_stays_bounded_and_grows_again_when_entries_get_larger() {
        let limits = Limits { max_bytes: 8 << 20, ..Limits::default() };
        let now = Instant::now();
        let mut miniatures = Miniatures::new();
        let mut hashes = (0..).map(|number: u64| number.wrapping_mul(0x9E37_79B9_7F4A_7C15));
        for (charge, inserts) in [(100, 20_000), (10_000, 500)] {
            for _ in 0..20 {
                for hash in hashes.by_ref().take(inserts) {
                    if hash < miniatures.threshold() {
                        miniatures.insert(hash, EntryShape { charge, ttl: None }, [true; 4], limits, now);
                        assert!(miniatures.entries() <= 4_096);
                    }
                }
                miniatures.resize(limits, now);
            }
            assert!(miniatures.entries() >= 1_000, "{} entries of {charge} bytes", miniatures.entries());
        }
    }
}
