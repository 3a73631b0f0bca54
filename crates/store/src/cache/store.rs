//! A concurrent map of entries, bounded by the sum of [`StoredEntry::charge`].
//!
//! The bound is exact: an insert evicts synchronously, and evicted entries are freed immediately. The map is sharded
//! for concurrent reads. The bound and the eviction order are global, or a full shard would evict entries while others
//! had space. They are behind a lock that only writes take.
//!
//! `cargo run --release -p groupcache-bench -- trace` compares the policy with others.

use std::array::from_fn;
use std::borrow::Borrow;

use ahash::RandomState;
use parking_lot::{Mutex, RwLock};

use crate::cache::entry::StoredEntry;
use crate::cache::ghosts::Queue;
use crate::cache::queues::{Place, Queues};
use crate::cache::shard::Shard;
use crate::timestamp::Timestamp;

/// The number of shards: with more than cores, concurrent readers rarely wait for the same lock.
const SHARDS: usize = 64;

/// How many used entries an insert may pass over before it evicts one of them. Otherwise an insert into a large cache
/// whose entries are all in use would visit each of them.
const MAX_PASSED: usize = 64;

/// The prefetch batch size: about as many memory reads as a CPU can have in flight.
const PREFETCHED_KEYS: usize = 16;

pub(super) struct Store {
    shards: Box<[Lane]>,
    /// Is locked before a shard.
    queues: Mutex<Queues>,
    hasher: RandomState,
    bound: u64,
    max_keys: u64,
}

/// A shard on cache lines of its own.
#[derive(Default)]
#[repr(align(128))]
struct Lane(RwLock<Shard>);

/// Where an entry is in the store.
#[derive(Clone, Copy, Debug, Default)]
pub struct Position {
    shard: usize,
    slot: usize,
}

/// The entries that left the store because of an insert. The caller frees them, outside the store's locks.
#[derive(Default)]
pub(super) struct Removed {
    /// The key's previous entry.
    pub(super) replaced: Option<StoredEntry>,
    /// The evicted entries.
    pub(super) evicted: Vec<StoredEntry>,
}

impl Store {
    /// A store for entries that are charged with `bound` together, and for at most `max_keys` of them.
    pub(super) fn new(bound: u64, max_keys: Option<u64>, hasher: RandomState) -> Self {
        Store {
            shards: (0..SHARDS).map(|_| Lane::default()).collect(),
            queues: Mutex::new(Queues::new()),
            hasher,
            bound,
            max_keys: max_keys.unwrap_or(u64::MAX),
        }
    }

    /// The maximum number of entries that the store holds.
    pub(super) fn max_keys(&self) -> u64 {
        self.max_keys
    }

    /// Returns what `visit` reads of the key's entry.
    #[inline]
    pub(super) fn read<T>(&self, key: &[u8], visit: impl FnOnce(&StoredEntry) -> Option<T>) -> Option<T> {
        let hash = self.hasher.hash_one(key);
        let shard = self.shards[shard_of(hash)].0.read();
        visit(shard.find(hash, key)?)
    }

    /// Brings the entries of these keys into the CPU's cache. A read waits for memory three times in a row: for the
    /// table, the entry and its bytes. Here each step is taken for several keys, whose waits then overlap.
    pub(super) fn prefetch(&self, keys: &[impl Borrow<[u8]>]) {
        for keys in keys.chunks(PREFETCHED_KEYS) {
            // Locking waits for all earlier reads, so it comes first. It must not block, because other locks are held.
            let shards: [_; PREFETCHED_KEYS] = from_fn(|at| {
                let hash = self.hasher.hash_one(keys.get(at)?.borrow());
                Some((self.shards[shard_of(hash)].0.try_read()?, hash))
            });
            let entries = shards.each_ref().map(|locked| {
                let (shard, hash) = locked.as_ref()?;
                shard.get(shard.likely_slot(*hash)?)
            });
            entries.into_iter().flatten().for_each(StoredEntry::prefetch);
        }
    }

    /// True if the key has an entry that fulfils the predicate.
    pub(super) fn matches(&self, key: &[u8], predicate: impl FnOnce(&StoredEntry) -> bool) -> bool {
        self.read(key, |entry| predicate(entry).then_some(())).is_some()
    }

    /// Inserts an entry, and evicts others until all are within the bound.
    pub(super) fn insert(&self, entry: StoredEntry, now: Timestamp) -> Removed {
        let hash = self.hasher.hash_one(entry.key_bytes());
        let bytes = entry.charge();
        let expires = entry.freshness.expires();
        let mut queues = self.queues.lock();
        let (slot, replaced) =
            self.shards[shard_of(hash)].0.write().insert(hash, entry, |key| self.hasher.hash_one(key));
        let newest = place(shard_of(hash), slot);
        let queue = match &replaced {
            Some(former) => queues.remove(newest, former.charge()),
            None => queues.choose(hash, bytes),
        };
        queues.push(newest, queue, bytes);
        queues.expires(newest, expires, |place, at| self.expires_at(place, at));
        Removed { replaced, evicted: self.evict_beyond(self.bound, &mut queues, Some(newest), now) }
    }

    /// Evicts entries until `bytes` more fit, and returns them.
    pub(super) fn evict_for(&self, bytes: u64, now: Timestamp) -> Vec<StoredEntry> {
        self.evict_beyond(self.bound.saturating_sub(bytes), &mut self.queues.lock(), None, now)
    }

    fn evict_beyond(
        &self,
        bound: u64,
        queues: &mut Queues,
        newest: Option<Place>,
        now: Timestamp,
    ) -> Vec<StoredEntry> {
        let mut evicted = Vec::new();
        while queues.bytes() > bound || queues.entries() as u64 > self.max_keys {
            let Some(place) = self.choose(queues, newest, now) else { break };
            evicted.extend(self.evict(queues, place));
        }
        evicted
    }

    /// Chooses the entry to evict: one that has expired, or else one that was not used recently.
    fn choose(&self, queues: &mut Queues, newest: Option<Place>, now: Timestamp) -> Option<Place> {
        if let Some(expired) = queues.expired(now, |place, at| self.expires_at(place, at)) {
            return Some(expired);
        }
        for _ in 0..MAX_PASSED {
            let (place, queue) = queues.next(newest)?;
            let (shard, slot) = shard_and_slot(place);
            let shard = self.shards[shard].0.read();
            let entry = shard.get(slot)?;
            if !entry.forget_use(queue == Queue::New) {
                return Some(place);
            }
            queues.remove(place, entry.charge());
            queues.push(place, Queue::Used, entry.charge());
        }
        queues.next(newest).map(|(place, _)| place)
    }

    fn evict(&self, queues: &mut Queues, place: Place) -> Option<StoredEntry> {
        let (shard, slot) = shard_and_slot(place);
        let mut shard = self.shards[shard].0.write();
        let hash = self.hasher.hash_one(shard.get(slot)?.key_bytes());
        let entry = shard.remove(hash, slot);
        let queue = queues.remove(place, entry.charge());
        queues.remember(hash, queue);
        Some(entry)
    }

    /// True if there is an entry at this place that expires at this time.
    fn expires_at(&self, place: Place, at: Timestamp) -> bool {
        let (shard, slot) = shard_and_slot(place);
        self.shards[shard].0.read().get(slot).is_some_and(|entry| entry.freshness.expires() == at)
    }

    /// Removes an entry if it fulfils the predicate. A read that starts afterwards does not find it.
    pub(super) fn remove_if(
        &self,
        key: &[u8],
        predicate: impl FnOnce(&StoredEntry) -> bool,
    ) -> Option<StoredEntry> {
        let hash = self.hasher.hash_one(key);
        let mut queues = self.queues.lock();
        let mut shard = self.shards[shard_of(hash)].0.write();
        let slot = shard.slot(hash, key).filter(|slot| shard.get(*slot).is_some_and(predicate))?;
        let entry = shard.remove(hash, slot);
        queues.remove(place(shard_of(hash), slot), entry.charge());
        Some(entry)
    }

    /// Visits every entry. Entries that are inserted or removed meanwhile may be visited or not.
    pub(super) fn for_each(&self, visit: &mut dyn FnMut(StoredEntry)) {
        for shard in &self.shards {
            let entries: Vec<_> = shard.0.read().slots().map(|(_, entry)| entry.clone()).collect();
            entries.into_iter().for_each(&mut *visit);
        }
    }

    /// Cuts the store into ranges whose entries have about `bytes` together, and returns where each range begins.
    /// `size_of`: the bytes of one entry.
    pub(super) fn cut(&self, bytes: usize, size_of: impl Fn(&StoredEntry) -> usize) -> Vec<Position> {
        let mut starts = vec![Position::default()];
        let mut in_range = 0;
        for (shard, lane) in self.shards.iter().enumerate() {
            for (slot, entry) in lane.0.read().slots() {
                let size = size_of(entry);
                if in_range > 0 && in_range + size > bytes {
                    starts.push(Position { shard, slot });
                    in_range = 0;
                }
                in_range += size;
            }
        }
        starts
    }

    /// The position that is `slots` further, or else the beginning of the next shard; `None` at the end of the store.
    pub(super) fn advance(&self, Position { shard, slot }: Position, slots: usize) -> Option<Position> {
        if slot + slots < self.shards[shard].0.read().end() {
            return Some(Position { shard, slot: slot + slots });
        }
        (shard + 1 < SHARDS).then_some(Position { shard: shard + 1, slot: 0 })
    }

    /// Visits the entries from one position on, up to the next one or the end. An entry keeps its position until it is
    /// removed, also if its value is replaced.
    pub(super) fn visit(&self, from: Position, to: Option<Position>, visit: &mut dyn FnMut(&StoredEntry)) {
        let to = to.unwrap_or(Position { shard: SHARDS, slot: 0 });
        for (at, lane) in self.shards.iter().enumerate().take(to.shard + 1).skip(from.shard) {
            let first = if at == from.shard { from.slot } else { 0 };
            let end = if at == to.shard { to.slot } else { usize::MAX };
            lane.0.read().range(first..end).for_each(&mut *visit);
        }
    }
}

/// Uses other bits of the hash than the shard's table.
#[inline]
fn shard_of(hash: u64) -> usize {
    (hash >> 40) as usize % SHARDS
}

fn place(shard: usize, slot: usize) -> Place {
    (slot * SHARDS + shard) as Place
}

fn shard_and_slot(place: Place) -> (usize, usize) {
    (place as usize % SHARDS, place as usize / SHARDS)
}
