//! Changes to a store. Each keeps the shards, the eviction queues, the deadlines and the byte count consistent.

use std::sync::Arc;

use bytes::Bytes;

use crate::cache::classes::{Buffer, Class};
use crate::cache::deadlines::Deadlines;
use crate::cache::dictionaries::{CompressedTotals, CompressedValue, Dictionaries};
use crate::cache::place::Place;
use crate::cache::queues::Queues;
use crate::cache::record::{PreparedEntry, Record};
use crate::cache::shard::{Shard, Shards};
use crate::cache::size::{CacheMemory, Size};
use crate::cache::usage::{Queue, UseCounter};
use crate::metadata::Item;
use crate::scale::Scale;
use crate::timestamp::Timestamp;
use crate::value::{Entry, Key, Outcome};

/// This much spare capacity is not counted, so that what fits into a small cache depends on its entries alone.
pub(super) const UNCOUNTED_BYTES: usize = 256 << 10;

/// The node's tables count for at most this fraction of the entries' memory, so that a tiny cache still holds some.
const TABLE_SHARE: u64 = 2;

/// The state behind the lock that only writes take.
pub(super) struct WriteState {
    pub(super) queues: Queues,
    /// When entries expire, and so are evicted first.
    pub(super) expiring: Deadlines,
    /// When entries are freed even if there is space.
    pub(super) useless: Deadlines,
    pub(super) cutoff: Cutoff,
    pub(super) evictions: u64,
    pub(super) expirations: u64,
    pub(super) inserted_bytes: u64,
    pub(super) compressed: CompressedTotals,
    pub(super) dictionaries: Arc<Dictionaries>,
    /// The memory of the dictionaries.
    dictionary_bytes: u64,
    /// The memory that the compressor has taken for training.
    reserved_bytes: u64,
    /// The spare capacity that is not counted.
    uncounted_bytes: usize,
    /// The memory of the node's tables that this store makes room for.
    pub(super) table_bytes: u64,
    /// The same for its connections.
    pub(super) lent_bytes: u64,
    /// The memory of all shards.
    allocated: usize,
    samples: u64,
}

impl WriteState {
    pub(super) fn new() -> Self {
        WriteState {
            queues: Queues::new(),
            expiring: Deadlines::default(),
            useless: Deadlines::default(),
            cutoff: Cutoff::default(),
            evictions: 0,
            expirations: 0,
            inserted_bytes: 0,
            compressed: CompressedTotals::default(),
            dictionaries: Arc::default(),
            dictionary_bytes: 0,
            reserved_bytes: 0,
            uncounted_bytes: UNCOUNTED_BYTES,
            table_bytes: 0,
            lent_bytes: 0,
            allocated: 0,
            samples: 0,
        }
    }
}

/// Which entries count as not recently used, according to the last sample.
#[derive(Default)]
pub(super) struct Cutoff {
    /// Those that were last used before this time, or at it if they have at most this version.
    pub(super) used: u32,
    pub(super) version: Option<u64>,
    pub(super) victims_left: usize,
}

/// Exclusive write access to a store. Only its holder moves records, so places stay valid between locks of a shard.
pub(super) struct Writer<'a> {
    pub(super) shards: &'a Shards,
    pub(super) state: &'a mut WriteState,
}

impl Writer<'_> {
    /// The size of the store. The charges assume full pages and an average index, so what is allocated may be more.
    pub(super) fn size(&self) -> Size {
        let stored = self.stored_bytes();
        let room = (self.state.table_bytes + self.state.lent_bytes).min(stored / TABLE_SHARE);
        let bytes = stored + room + self.compression_bytes();
        Size { bytes, entries: self.state.queues.entries() as u64 }
    }

    /// What the store takes, without the tables that it makes room for.
    pub(super) fn memory(&self) -> CacheMemory {
        let stored = self.stored_bytes();
        let allocated = (self.allocated() + self.shards.fixed_bytes()) as u64;
        CacheMemory {
            counted: stored + self.compression_bytes(),
            spare: allocated.saturating_sub(stored),
            allocated,
        }
    }

    fn allocated(&self) -> usize {
        self.state.allocated + self.state.queues.allocated()
    }

    fn stored_bytes(&self) -> u64 {
        let allocated = self.allocated().saturating_sub(self.state.uncounted_bytes);
        self.state.queues.bytes().max(allocated as u64)
    }

    fn compression_bytes(&self) -> u64 {
        self.state.dictionary_bytes + self.state.reserved_bytes
    }

    pub(super) fn scale_uncounted_bytes(&mut self, scale: Scale) {
        self.state.uncounted_bytes = scale.apply(UNCOUNTED_BYTES);
    }

    pub(super) fn reserve(&mut self, bytes: u64) {
        self.state.reserved_bytes = bytes;
    }

    /// Replaces the dictionaries in all shards. No record may use a slot that changes.
    pub(super) fn change_dictionaries(&mut self, change: impl FnOnce(&mut Dictionaries)) {
        let mut dictionaries = Dictionaries::clone(&self.state.dictionaries);
        change(&mut dictionaries);
        self.state.dictionary_bytes = dictionaries.memory();
        self.state.dictionaries = Arc::new(dictionaries);
        for shard in self.shards.all() {
            shard.write().dictionaries = self.state.dictionaries.clone();
        }
    }

    /// Inserts or replaces an entry, whatever the limit.
    pub(super) fn insert(&mut self, entry: &PreparedEntry<'_>, class: Class) -> Place {
        let hash = self.shards.hasher.hash_one(entry.key);
        // Copied under the writers' lock, so that concurrent inserts exceed the limit by one value at most.
        let buffer = entry.buffer(class);
        // One lock covers the removal and the insert, so readers never miss a key that changes its class.
        let mut shard = self.shards.of_hash(hash).write();
        self.insert_into(&mut shard, hash, entry, class, buffer)
    }

    /// Like [`Writer::insert`], in a shard that the caller has locked.
    pub(super) fn insert_into(
        &mut self,
        shard: &mut Shard,
        hash: u64,
        entry: &PreparedEntry<'_>,
        class: Class,
        buffer: Option<Buffer>,
    ) -> Place {
        let charge = entry.charge(class);
        let mut uses = 0;
        let mut reused = None;
        let queue = if let Some((place, former)) = shard.find(hash, entry.key) {
            let queue = former.header.queue();
            // That the key was loaded or Set again is a use.
            uses = former.header.counter.uses() + 1;
            if former.class() == class {
                self.unlink(place, &former);
                reused = Some(place);
            } else {
                self.remove_at(shard, hash, place);
            }
            if queue == Queue::Demoted { Queue::Small } else { queue }
        } else if let Some(usage) = entry.usage {
            usage.queue()
        } else {
            self.state.queues.choose(hash, charge)
        };

        self.state.allocated -= shard.allocated();
        let place = if let Some(place) = reused {
            shard.pages.overwrite(place, entry, buffer);
            place
        } else {
            let place = shard.insert(hash, class, entry, buffer, &self.shards.hasher);
            self.state.queues.links.push(place, class);
            place
        };
        self.state.allocated += shard.allocated();

        let (header, _) = shard.pages.record_mut(place);
        header.set_queue(queue);
        header.counter.set_uses(uses.max(header.counter.uses()));
        self.state.queues.push(place, queue, charge);
        if let Some(compressed) = &entry.compressed {
            self.state.compressed.add(&compressed.bytes);
        }
        self.note_deadlines(place, &shard.pages.record(place));
        place
    }

    /// Replaces the stored form of the key's value, whatever the limit, if its entry `is_unchanged`.
    pub(super) fn recode(
        &mut self,
        key: &Key,
        value: Bytes,
        compressed: Option<&CompressedValue>,
        is_unchanged: impl FnOnce(&Record<'_>) -> bool,
    ) {
        let hash = self.shards.hasher.hash_one(key.as_bytes());
        let mut shard = self.shards.of_hash(hash).write();
        let Some((_, record)) = shard.find(hash, key.as_bytes()).filter(|(_, record)| is_unchanged(record))
        else {
            return;
        };
        let queue = record.header.queue();
        let counter = record.header.counter.copy();
        let freshness = record.freshness();
        let entry = Entry {
            outcome: Outcome::Value(value),
            loaded: record.loaded().instant(),
            expires: None,
            source_version: record.source_version(),
        };
        let item = Item { entry, metadata: record.metadata() };
        let mut prepared = PreparedEntry::new(key, &item, freshness, 0);
        prepared.compressed = compressed;
        prepared.share_content_type();
        let class = prepared.class();
        let place = self.insert_into(&mut shard, hash, &prepared, class, prepared.buffer(class));
        *self.requeue(&mut shard, place, queue) = counter;
    }

    /// Removes the key's entry if it fulfills the predicate.
    pub(super) fn remove_if(&mut self, key: &[u8], predicate: impl FnOnce(&Record<'_>) -> bool) -> bool {
        let hash = self.shards.hasher.hash_one(key);
        let mut shard = self.shards.of_hash(hash).write();
        let Some((place, _)) = shard.find(hash, key).filter(|(_, record)| predicate(record)) else {
            return false;
        };
        self.remove_at(&mut shard, hash, place);
        true
    }

    /// Lets the key's entry expire at the time that `expiry` returns for it, if that is earlier.
    pub(super) fn shorten_expiry(
        &mut self,
        key: &[u8],
        expiry: impl FnOnce(&Record<'_>) -> Option<Timestamp>,
    ) {
        let hash = self.shards.hasher.hash_one(key);
        let mut shard = self.shards.of_hash(hash).write();
        let Some((place, record)) = shard.find(hash, key) else { return };
        let Some(expires) = expiry(&record) else { return };
        let (header, _) = shard.pages.record_mut(place);
        header.expires = header.expires.min(expires);
        self.note_deadlines(place, &shard.pages.record(place));
    }

    /// Removes an entry that nobody asked to remove, and counts it as evicted or expired.
    pub(super) fn evict(&mut self, shard: &mut Shard, place: Place, now: Timestamp) {
        let record = shard.pages.record(place);
        let hash = self.shards.hasher.hash_one(record.key_bytes());
        let queue = record.header.queue();
        if record.header.expires <= now {
            self.state.expirations += 1;
        } else {
            self.state.evictions += 1;
        }
        self.remove_at(shard, hash, place);
        self.state.queues.remember(hash, queue);
    }

    /// Moves an entry to the end of a queue, and returns its counter.
    pub(super) fn requeue<'s>(
        &mut self,
        shard: &'s mut Shard,
        place: Place,
        queue: Queue,
    ) -> &'s mut UseCounter {
        let charge = shard.pages.record(place).charge();
        let (header, _) = shard.pages.record_mut(place);
        self.state.queues.remove(place, header.queue(), charge);
        self.state.queues.push(place, queue, charge);
        header.set_queue(queue);
        &mut header.counter
    }

    /// A random entry.
    pub(super) fn sample(&mut self) -> Option<Place> {
        self.state.samples += 1;
        self.state.queues.links.sample(self.shards.hasher.hash_one(self.state.samples))
    }

    fn remove_at(&mut self, shard: &mut Shard, hash: u64, place: Place) {
        let record = shard.pages.record(place);
        let class = record.class();
        self.unlink(place, &record);
        self.state.allocated -= shard.allocated();
        let freed = shard.remove(hash, place, &self.shards.hasher);
        self.state.allocated += shard.allocated();
        if freed != place {
            let moved = shard.pages.record(place);
            self.state.queues.relocate(freed, place, moved.header.queue());
            self.note_deadlines(place, &moved);
        }
        self.state.queues.links.pop(freed, class);
    }

    /// Takes a record out of its queue and out of the totals.
    fn unlink(&mut self, place: Place, record: &Record<'_>) {
        self.state.queues.remove(place, record.header.queue(), record.charge());
        if let Some(stored) = record.compressed_value() {
            self.state.compressed.subtract(stored);
        }
    }

    fn note_deadlines(&mut self, place: Place, record: &Record<'_>) {
        self.state.expiring.note(place.page(), record.header.expires);
        self.state.useless.note(place.page(), record.useless_at());
    }
}
