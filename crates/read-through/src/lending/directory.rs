//! The directory: which holders may have a copy of which key, or one with which tag. Evictions do not change it.
//!
//! A record has the hash of a key or tag, a bit for each of 64 holders, and the sequence of its last loan. A holder is
//! forgotten only by a sequence that covers this loan, so a concurrent loan never loses its record (N3).

use std::sync::atomic::{AtomicUsize, Ordering};

use ahash::RandomState;
use groupcache_cluster::simulation::random_state;
use parking_lot::Mutex;

/// A shard is a sorted vector, which takes half the memory of a tree. This length keeps an insertion cheap.
const RECORDS_PER_SHARD: usize = 256;

/// Enough locks that streams on different cores rarely wait for each other.
const MIN_SHARDS: usize = 64;

/// A shard grows by this many records, because doubling would waste a third of the memory.
const GROWTH: usize = 16;

/// The number of records from which the age of the oldest ones is estimated.
const SAMPLE: usize = 2048;

/// Set in the hashes of tags.
const TAG_BIT: u128 = 1 << 127;

/// Identifies a holder. The lowest free one is used, so that holders share records.
pub(super) type HolderId = u32;

/// What a holder is recorded for.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) enum Subject<'a> {
    Key(&'a [u8]),
    Tag(&'a str),
    /// Stands for the tags that there was no room to record.
    AnyTag,
}

/// A 95-bit keyed hash of a group's name and a subject. In a collision, a purge would end another key's records.
#[derive(Clone, Copy, Debug)]
pub(super) struct SubjectHash(u128);

impl SubjectHash {
    fn record_id(self, holder: HolderId) -> u128 {
        self.0 | u128::from(holder / u64::BITS)
    }
}

struct Record {
    /// The hash, and in the lowest 32 bits which 64 holders this is about.
    id: u128,
    holders: u64,
    last_loan: u64,
}

pub(super) struct Directory {
    shards: Box<[Mutex<Vec<Record>>]>,
    key_records: AtomicUsize,
    tag_records: AtomicUsize,
    hashers: [RandomState; 2],
}

impl Directory {
    pub(super) fn new(max_records: usize) -> Self {
        let shards = (max_records / RECORDS_PER_SHARD).max(MIN_SHARDS);
        Directory {
            shards: (0..shards).map(|_| Mutex::default()).collect(),
            key_records: AtomicUsize::new(0),
            tag_records: AtomicUsize::new(0),
            hashers: [random_state(), random_state()],
        }
    }

    pub(super) fn hash(&self, group: &str, subject: Subject<'_>) -> SubjectHash {
        let [high, low] = self.hashers.each_ref().map(|hasher| u128::from(hasher.hash_one((group, subject))));
        let hash = (high << 64 | low) << HolderId::BITS;
        SubjectHash(if matches!(subject, Subject::Tag(_)) { hash | TAG_BIT } else { hash & !TAG_BIT })
    }

    /// Records a loan. Returns false if that needs a new record, and there is no room for one.
    pub(super) fn insert(&self, hash: SubjectHash, holder: HolderId, sequence: u64, has_room: bool) -> bool {
        let id = hash.record_id(holder);
        let mut records = self.shard(hash).lock();
        match records.binary_search_by_key(&id, |record| record.id) {
            Ok(at) => {
                records[at].holders |= bit(holder);
                records[at].last_loan = records[at].last_loan.max(sequence);
            }
            Err(at) if has_room => {
                if records.len() == records.capacity() {
                    records.reserve_exact(GROWTH);
                }
                records.insert(at, Record { id, holders: bit(holder), last_loan: sequence });
                self.counter(id).fetch_add(1, Ordering::Relaxed);
            }
            Err(_) => return false,
        }
        true
    }

    /// Visits each holder with the last loan of its record, and forgets those for which `keep` returns false.
    pub(super) fn retain_holders(&self, hash: SubjectHash, mut keep: impl FnMut(HolderId, u64) -> bool) {
        let mut records = self.shard(hash).lock();
        let start = records.partition_point(|record| record.id < hash.record_id(0));
        let end = records.partition_point(|record| record.id <= hash.record_id(HolderId::MAX));
        for at in (start..end).rev() {
            let Record { id, mut holders, last_loan } = records[at];
            while holders != 0 {
                let holder = id as HolderId * u64::BITS + holders.trailing_zeros();
                holders &= !bit(holder);
                if !keep(holder, last_loan) {
                    self.clear(&mut records, at, holder);
                }
            }
        }
    }

    /// Forgets a holder that has acknowledged an invalidation, unless it may have borrowed again since.
    pub(super) fn forget(&self, hash: SubjectHash, holder: HolderId, invalidation: u64) {
        let mut records = self.shard(hash).lock();
        if let Ok(at) = records.binary_search_by_key(&hash.record_id(holder), |record| record.id)
            && records[at].last_loan < invalidation
        {
            self.clear(&mut records, at, holder);
        }
    }

    pub(super) fn records(&self) -> usize {
        self.key_records.load(Ordering::Relaxed) + self.tag_records()
    }

    pub(super) fn tag_records(&self) -> usize {
        self.tag_records.load(Ordering::Relaxed)
    }

    pub(super) fn shards(&self) -> usize {
        self.shards.len()
    }

    /// A sequence above the last loans of about one record in `divisor`.
    pub(super) fn end_of_oldest(&self, divisor: usize) -> u64 {
        let mut loans = Vec::new();
        // Shards are freed one after another, so neighbors would not be a fair sample.
        for shard in self.shards.iter().step_by((self.records() / SAMPLE).max(1)) {
            loans.extend(shard.lock().iter().map(|record| record.last_loan));
        }
        loans.sort_unstable();
        loans.get(loans.len() / divisor).map_or(0, |sequence| sequence + 1)
    }

    /// Frees the records of one shard whose loans are all below a sequence.
    pub(super) fn free_below(&self, shard: usize, sequence: u64) {
        let mut records = self.shards[shard].lock();
        for record in records.extract_if(.., |record| record.last_loan < sequence) {
            self.counter(record.id).fetch_sub(1, Ordering::Relaxed);
        }
        records.shrink_to_fit();
    }

    fn clear(&self, records: &mut Vec<Record>, at: usize, holder: HolderId) {
        records[at].holders &= !bit(holder);
        if records[at].holders == 0 {
            self.counter(records.remove(at).id).fetch_sub(1, Ordering::Relaxed);
            records.shrink_to(records.len().next_multiple_of(GROWTH) + GROWTH);
        }
    }

    fn counter(&self, id: u128) -> &AtomicUsize {
        if id & TAG_BIT == 0 { &self.key_records } else { &self.tag_records }
    }

    fn shard(&self, hash: SubjectHash) -> &Mutex<Vec<Record>> {
        &self.shards[(hash.0 >> HolderId::BITS) as usize % self.shards.len()]
    }
}

fn bit(holder: HolderId) -> u64 {
    1 << (holder % u64::BITS)
}
