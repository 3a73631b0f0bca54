//! One shard of the store: its pages, and the index that follows their records.

use std::sync::Arc;

use ahash::RandomState;

use crate::cache::classes::{Buffer, Class};
use crate::cache::dictionaries::{CompressedValue, Dictionaries};
use crate::cache::index::Index;
use crate::cache::pages::Pages;
use crate::cache::place::Place;
use crate::cache::record::{PreparedEntry, Record};
use crate::cache::sync::RwLock;

/// A store gets one shard for this many bytes of its first limit. With more shards, readers wait less often for the
/// same lock, but more pages are not full.
const BYTES_PER_SHARD: u64 = 8 << 20;
const MIN_SHARDS: u64 = 8;
const MAX_SHARDS: u64 = 64;

/// The shard is selected by other bits of a hash than the index uses.
const SHARD_SHIFT: u32 = 40;

/// The shards of a store. Their number is a power of two.
pub(super) struct Shards {
    shards: Box<[Padded]>,
    pub(super) hasher: RandomState,
}

/// A shard on cache lines of its own.
#[repr(align(128))]
struct Padded(RwLock<Shard>);

impl Shards {
    /// The number of shards for a store that is expected to hold about `bytes`.
    pub(super) fn count_for(bytes: u64) -> u64 {
        (bytes / BYTES_PER_SHARD).clamp(MIN_SHARDS, MAX_SHARDS)
    }

    /// At least `count` shards.
    pub(super) fn new(count: u64, hasher: RandomState) -> Self {
        let bits = count.next_power_of_two().ilog2();
        let dictionaries = Arc::<Dictionaries>::default();
        let shard = |number| Shard {
            index: Index::new(),
            pages: Pages::new(number, bits),
            dictionaries: dictionaries.clone(),
        };
        Shards { shards: (0..1 << bits).map(|number| Padded(RwLock::new(shard(number)))).collect(), hasher }
    }

    /// The memory of the shards without any entry.
    pub(super) fn fixed_bytes(&self) -> usize {
        size_of_val(&*self.shards)
    }

    pub(super) fn get(&self, number: u64) -> Option<&RwLock<Shard>> {
        Some(&self.shards.get(usize::try_from(number).ok()?)?.0)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &RwLock<Shard>> {
        self.shards.iter().map(|padded| &padded.0)
    }

    #[inline(always)]
    pub(super) fn of_hash(&self, hash: u64) -> &RwLock<Shard> {
        self.of_page((hash >> SHARD_SHIFT) as usize)
    }

    #[inline(always)]
    pub(super) fn of_page(&self, page: usize) -> &RwLock<Shard> {
        &self.shards[page & (self.shards.len() - 1)].0
    }
}

/// The alignment keeps these fields off the cache line of the lock, to which every reader writes.
#[repr(align(64))]
pub(super) struct Shard {
    pub(super) index: Index,
    pub(super) pages: Pages,
    /// The store's, here so that the shard's lock covers them.
    pub(super) dictionaries: Arc<Dictionaries>,
}

impl Shard {
    pub(super) fn allocated(&self) -> usize {
        self.index.allocated() + self.pages.allocated()
    }

    /// The key's record, and where it is.
    #[inline(always)]
    pub(super) fn find(&self, hash: u64, key: &[u8]) -> Option<(Place, Record<'_>)> {
        // The first candidate is nearly always the right one, and a search that compares no keys is inlined.
        let first = *self.index.table(hash).find(hash, |_| true)?;
        let record = self.pages.record(first);
        if record.key_bytes() == key {
            return Some((first, record));
        }
        let place = self.search_all_candidates(hash, key)?;
        Some((place, self.pages.record(place)))
    }

    #[cold]
    #[inline(never)]
    fn search_all_candidates(&self, hash: u64, key: &[u8]) -> Option<Place> {
        self.index.table(hash).find(hash, |place| self.pages.record(*place).key_bytes() == key).copied()
    }

    /// Copies the value of one of its compressed records; `None` if its dictionary is missing.
    #[inline(never)]
    pub(super) fn copy_compressed(&self, record: Record<'_>) -> Option<CompressedValue> {
        self.dictionaries.attach(record.stored_value_bytes())
    }

    /// A record that probably has this hash, without a look at it.
    #[inline]
    pub(super) fn likely_record(&self, hash: u64) -> Option<Record<'_>> {
        self.index.table(hash).iter_hash(hash).next().map(|place| self.pages.record(*place))
    }

    /// Adds a record for a key that has none.
    pub(super) fn insert(
        &mut self,
        hash: u64,
        class: Class,
        entry: &PreparedEntry<'_>,
        buffer: Option<Buffer>,
        hasher: &RandomState,
    ) -> Place {
        let place = self.pages.push(class, entry, buffer);
        self.index.insert(hash, place, |place| hash_at(&self.pages, place, hasher));
        place
    }

    /// Removes a record whose key has this hash. See [`Pages::remove`] for the result.
    pub(super) fn remove(&mut self, hash: u64, place: Place, hasher: &RandomState) -> Place {
        self.index.remove(hash, place, |place| hash_at(&self.pages, place, hasher));
        let freed = self.pages.remove(place);
        if freed != place {
            self.index.relocate(hash_at(&self.pages, place, hasher), freed, place);
        }
        freed
    }
}

fn hash_at(pages: &Pages, place: Place, hasher: &RandomState) -> u64 {
    hasher.hash_one(pages.record(place).key_bytes())
}
