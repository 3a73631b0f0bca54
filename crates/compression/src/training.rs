//! Decides from a sample whether a cache needs a new dictionary, and builds it.

use std::sync::Arc;

use groupcache_store::cache::{Caches, Demand, Dictionary};
use zstd::zstd_safe::train_from_buffer;

use crate::codec::ZstdDictionary;
use crate::now::Now;
use crate::sample::Values;
use crate::time_spent::TimeSpent;

/// What zstd's trainer allocates, whatever the sample.
const TRAINING_BYTES: u64 = 13 << 20;

/// A smaller cache cannot spare that. Its dictionary is a part of the sample, which compresses about a fifth less.
const MIN_TRAINING_CAPACITY: u64 = 64 << 20;

/// A dictionary's content is this fraction of the cache, within these bounds. Its tables take ten times as much.
const DICTIONARY_SHARE: u64 = 512;
const MIN_DICTIONARY_BYTES: u64 = 4 << 10;
const MAX_DICTIONARY_BYTES: u64 = 64 << 10;

/// A dictionary is replaced when its cache has shrunk so much that it is this many times too large.
const MAX_OVERSIZE: usize = 4;

/// Values that compress less than this even together are not worth an attempt.
const MIN_JOINT_RATIO: f64 = 1.25;

/// A dictionary is questioned when its efficiency falls to this part of what it was.
const RETRAINING_THRESHOLD: f64 = 0.85;

/// A new dictionary must be this much better than what the cache has.
const MIN_IMPROVEMENT: f64 = 1.1;

/// This fraction of a sample is kept from training, to test the result.
const TESTED_SHARE: usize = 4;

/// What a cache should do about the values of a sample.
pub(crate) enum Advice {
    Keep,
    Adopt(Arc<ZstdDictionary>),
    /// They do not compress.
    Pause,
}

#[derive(Default)]
pub(crate) struct Trainer {
    current: Option<Arc<ZstdDictionary>>,
    /// The efficiency at the last training: the ratio of single values, over that of the sample as a whole.
    ///
    /// The ratio itself would not do. It need not fall when the values change to a kind that could compress better.
    efficiency: Option<f64>,
    /// The size of the current dictionary's content.
    content_bytes: usize,
}

impl Trainer {
    pub(crate) fn advise(
        &mut self,
        caches: &Caches,
        sample: Values<'_>,
        time: &Arc<TimeSpent>,
        now: Now,
    ) -> Advice {
        if self.content_bytes >= MAX_OVERSIZE * content_bytes(caches) {
            *self = Trainer::default();
        }
        let joint_ratio = joint_ratio(sample);
        if joint_ratio < MIN_JOINT_RATIO {
            *self = Trainer::default();
            return Advice::Pause;
        }
        let efficiency = ratio(self.current.as_deref(), sample) / joint_ratio;
        if self.efficiency.is_some_and(|earlier| efficiency >= earlier * RETRAINING_THRESHOLD) {
            return Advice::Keep;
        }
        self.efficiency = Some(efficiency);
        let (tested, others) = sample.split_at(sample.lengths.len() / TESTED_SHARE);
        let Some(candidate) = ZstdDictionary::new(&content(caches, others, now), time.clone()) else {
            return Advice::Keep;
        };
        let new_ratio = ratio(Some(&candidate), tested);
        let share_left = 1.0 - candidate.memory() as f64 / caches.compression().capacity() as f64;
        if new_ratio * share_left < ratio(self.current.as_deref(), tested) * MIN_IMPROVEMENT {
            return Advice::Keep;
        }
        let candidate = Arc::new(candidate);
        *self = Trainer {
            current: Some(candidate.clone()),
            efficiency: Some(new_ratio / joint_ratio),
            content_bytes: content_bytes(caches),
        };
        Advice::Adopt(candidate)
    }
}

fn content_bytes(caches: &Caches) -> usize {
    (caches.compression().capacity() / DICTIONARY_SHARE).clamp(MIN_DICTIONARY_BYTES, MAX_DICTIONARY_BYTES)
        as usize
}

/// Whether the cache can give the trainer its memory. It must not evict for that during a handoff, which is meant to
/// lose nothing.
fn can_spare_training_memory(caches: &Caches) -> bool {
    let capacity = caches.compression().capacity();
    let has_room = caches.main.bytes() + TRAINING_BYTES <= capacity;
    capacity >= MIN_TRAINING_CAPACITY && (has_room || caches.compression().demand() != Demand::Urgent)
}

/// The content of a dictionary for these values.
fn content(caches: &Caches, values: Values<'_>, now: Now) -> Vec<u8> {
    let compression = caches.compression();
    let size = content_bytes(caches);
    let mut content = Vec::with_capacity(size);
    if can_spare_training_memory(caches) {
        compression.reserve(TRAINING_BYTES);
        while caches.maintain(now.second, now.instant) {}
        let is_trained = train_from_buffer(&mut content, values.bytes, values.lengths).is_ok();
        compression.reserve(0);
        if is_trained {
            return content;
        }
    }
    // The leading zero keeps zstd from reading a value that begins like a trained dictionary as one.
    content.clear();
    content.push(0);
    content.extend(values.bytes.iter().take(size - 1));
    content
}

/// The ratio of all values as one, which is about the best that a dictionary can reach.
fn joint_ratio(values: Values<'_>) -> f64 {
    let compressed = zstd::bulk::compress(values.bytes, 1).map_or(values.bytes.len(), |bytes| bytes.len());
    values.bytes.len() as f64 / compressed as f64
}

/// The ratio of the values, each compressed by itself.
fn ratio(dictionary: Option<&ZstdDictionary>, values: Values<'_>) -> f64 {
    let Some(dictionary) = dictionary else { return 1.0 };
    let mut output = Vec::new();
    let mut stored = 0;
    for value in values.iter() {
        output.clear();
        let is_compressed = dictionary.append_compressed(value, &mut output);
        stored += if is_compressed { output.len().min(value.len()) } else { value.len() };
    }
    values.bytes.len() as f64 / stored as f64
}
