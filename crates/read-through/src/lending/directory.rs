//! The directory: which holder may have a copy of which key. Evicting an entry does not change it.
//!
//! Records are added to the newest segment of a ring. The oldest segment is recalled and freed as a whole, so a record
//! needs neither its key nor an age, and clients need not report what they evict.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering};

use ahash::RandomState;
use groupcache_cluster::simulation::random_state;
use parking_lot::Mutex;

/// More segments make a recall smaller, and a purge slower.
pub(super) const SEGMENTS: usize = 8;

/// Enough locks that streams on different cores rarely wait for each other.
const SHARDS: usize = 64;

/// Identifies a lease.
pub(super) type HolderId = u32;

/// A 96-bit keyed hash of a group's name and a key. It must not collide, or a purge would take another key's records.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyHash(u128);

impl KeyHash {
    /// All records that the key can have.
    pub(super) fn records(self) -> RangeInclusive<Record> {
        self.record(0)..=self.record(HolderId::MAX)
    }

    fn record(self, holder: HolderId) -> Record {
        Record(self.0 | u128::from(holder))
    }
}

/// A key and one of its holders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Record(u128);

impl Record {
    pub(super) fn holder(self) -> HolderId {
        self.0 as HolderId
    }
}

type Shard = Mutex<[BTreeSet<Record>; SEGMENTS]>;

pub(super) struct Directory {
    shards: Box<[Shard]>,
    /// The number of records in each segment.
    lengths: [AtomicUsize; SEGMENTS],
    newest: AtomicUsize,
    hashers: [RandomState; 2],
}

impl Directory {
    pub(super) fn new() -> Self {
        Directory {
            shards: (0..SHARDS).map(|_| Shard::default()).collect(),
            lengths: Default::default(),
            newest: AtomicUsize::new(0),
            hashers: [random_state(), random_state()],
        }
    }

    pub(super) fn hash(&self, group: &str, key: &[u8]) -> KeyHash {
        let [high, low] = self.hashers.each_ref().map(|hasher| u128::from(hasher.hash_one((group, key))));
        KeyHash((high << 64 | low) << HolderId::BITS)
    }

    pub(super) fn insert(&self, key: KeyHash, holder: HolderId) {
        let mut segments = self.shard(key).lock();
        let newest = self.newest();
        if segments[newest].insert(key.record(holder)) {
            self.lengths[newest].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the records of a key, and removes up to `limit` of them, which come first.
    pub(super) fn take(&self, key: KeyHash, limit: usize) -> Vec<Record> {
        let mut found = Vec::new();
        for (segment, length) in self.shard(key).lock().iter_mut().zip(&self.lengths) {
            let earlier = found.len();
            found.extend(segment.range(key.records()));
            for record in found.iter().take(limit).skip(earlier) {
                segment.remove(record);
                length.fetch_sub(1, Ordering::Relaxed);
            }
        }
        found
    }

    pub(super) fn records(&self) -> usize {
        self.lengths.iter().map(|length| length.load(Ordering::Relaxed)).sum()
    }

    /// True if the newest segment has its share of `max_records`.
    pub(super) fn needs_rotation(&self, max_records: usize) -> bool {
        self.lengths[self.newest()].load(Ordering::Relaxed) >= max_records / SEGMENTS
    }

    /// Empties the oldest segment, and makes it the newest.
    pub(super) fn rotate(&self) {
        let oldest = (self.newest() + 1) % SEGMENTS;
        for shard in &self.shards {
            let records = std::mem::take(&mut shard.lock()[oldest]);
            self.lengths[oldest].fetch_sub(records.len(), Ordering::Relaxed);
        }
        self.newest.store(oldest, Ordering::SeqCst);
    }

    fn newest(&self) -> usize {
        self.newest.load(Ordering::SeqCst)
    }

    fn shard(&self, key: KeyHash) -> &Shard {
        &self.shards[(key.0 >> HolderId::BITS) as usize % SHARDS]
    }
}
