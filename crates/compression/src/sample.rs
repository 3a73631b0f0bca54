//! A random sample of a cache's values.

use groupcache_store::cache::{COMPRESSIBLE_BYTES, Caches, Position};
use groupcache_store::timestamp::Timestamp;

/// More improves a dictionary by less than a percent.
const MAX_BYTES: u64 = 1 << 20;

/// A sample takes this fraction of a small cache, so that reviews cost less than compressing its inserts.
const CAPACITY_SHARE: u64 = 16;

/// The rest of a longer value is left out, so that a sample has enough different ones.
const MAX_VALUE_BYTES: usize = 16 << 10;

/// Fewer values say too little about the others.
const MIN_VALUES: usize = 8;

/// A sample of large values exceeds its size until it has this many.
const WANTED_VALUES: usize = 16;

/// Each step of a scan visits about 500 entries.
const MAX_STEPS: usize = 400;

/// Values, one after the other.
#[derive(Clone, Copy)]
pub(crate) struct Values<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) lengths: &'a [usize],
}

impl<'a> Values<'a> {
    pub(crate) fn iter(self) -> impl Iterator<Item = &'a [u8]> {
        let mut rest = self.bytes;
        self.lengths.iter().filter_map(move |length| rest.split_off(..*length))
    }

    /// The first `count` values, and the others.
    pub(crate) fn split_at(self, count: usize) -> (Self, Self) {
        let (first_lengths, other_lengths) = self.lengths.split_at(count);
        let (first, others) = self.bytes.split_at(first_lengths.iter().sum());
        (Values { bytes: first, lengths: first_lengths }, Values { bytes: others, lengths: other_lengths })
    }
}

#[derive(Default)]
pub(crate) struct Sample {
    bytes: Vec<u8>,
    lengths: Vec<usize>,
}

impl Sample {
    /// Values that were loaded `since` then; `None` if there are too few. A scan is random, because it follows hashes.
    pub(crate) fn take(caches: &Caches, since: Timestamp) -> Option<Self> {
        let wanted = MAX_BYTES.min(caches.compression().capacity() / CAPACITY_SHARE) as usize;
        let mut sample = Sample::default();
        sample.bytes.reserve_exact(wanted + MAX_VALUE_BYTES);
        let mut next = Some(Position::default());
        for _ in 0..MAX_STEPS {
            let Some(from) = next.filter(|_| !sample.is_complete(wanted)) else { break };
            let (keys, following) = caches.main.select_keys(from, |entry| {
                entry.loaded() >= since
                    && entry.value_len().is_some_and(|length| COMPRESSIBLE_BYTES.contains(&length))
            });
            for value in keys.iter().filter_map(|key| caches.compression().value(key.as_bytes())) {
                sample.push(&value[..value.len().min(MAX_VALUE_BYTES)]);
                if sample.is_complete(wanted) {
                    break;
                }
            }
            next = following;
        }
        (sample.lengths.len() >= MIN_VALUES).then_some(sample)
    }

    pub(crate) fn values(&self) -> Values<'_> {
        Values { bytes: &self.bytes, lengths: &self.lengths }
    }

    fn is_complete(&self, wanted_bytes: usize) -> bool {
        self.bytes.len() >= wanted_bytes && self.lengths.len() >= WANTED_VALUES
    }

    fn push(&mut self, value: &[u8]) {
        self.bytes.extend_from_slice(value);
        self.lengths.push(value.len());
    }
}
