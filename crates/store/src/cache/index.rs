//! The index of one shard: from the hash of a key to the place of its record.
//!
//! It consists of small hash tables, of which one at a time is split (linear hashing), so growth never pauses for
//! long. A table holds the hashes with one suffix. Scans go through the suffixes in the order of their reversed bits,
//! as Redis' `SCAN` does: both halves of a split table are then on the same side of any cursor.

use hashbrown::HashTable;

use crate::cache::classes::allocated_size;
use crate::cache::place::Place;

/// The average number of entries in a table. Tests use few, so that they cause many splits.
const TABLE_ENTRIES: usize = if cfg!(test) { 4 } else { 512 };

/// The bits of a hash that select the table. The table itself uses the lowest and the highest ones.
const SUFFIX_SHIFT: u32 = 16;
pub(super) const SUFFIX_BITS: u32 = 24;

pub(super) struct Index {
    tables: Vec<HashTable<Place>>,
    /// The bits of the longest suffix.
    mask: usize,
    entries: usize,
    allocated: usize,
}

impl Index {
    pub(super) fn new() -> Self {
        Index { tables: vec![HashTable::new()], mask: 0, entries: 0, allocated: 0 }
    }

    pub(super) fn allocated(&self) -> usize {
        self.allocated
    }

    /// The table that holds this hash.
    #[inline(always)]
    pub(super) fn table(&self, hash: u64) -> &HashTable<Place> {
        &self.tables[self.table_number(hash)]
    }

    pub(super) fn insert(&mut self, hash: u64, place: Place, hash_at: impl Fn(Place) -> u64) {
        self.entries += 1;
        if self.entries > self.tables.len() * TABLE_ENTRIES {
            self.split(&hash_at);
        }
        let number = self.table_number(hash);
        // Left to itself, a table that is half full of tombstones would double.
        if self.tables[number].len() == self.tables[number].capacity() {
            self.rebuild(number, &hash_at);
        }
        self.tables[number].insert_unique(hash, place, |place| hash_at(*place));
    }

    /// Call it while all other places in the index are valid.
    pub(super) fn remove(&mut self, hash: u64, place: Place, hash_at: impl Fn(Place) -> u64) {
        let number = self.table_number(hash);
        let table = &mut self.tables[number];
        if let Ok(found) = table.find_entry(hash, |other| *other == place) {
            found.remove();
            self.entries -= 1;
        }
        if table.len() + 1 < table.num_buckets() / 4 {
            self.rebuild(number, &hash_at);
        }
    }

    pub(super) fn relocate(&mut self, hash: u64, from: Place, to: Place) {
        let number = self.table_number(hash);
        if let Some(place) = self.tables[number].find_mut(hash, |other| *other == from) {
            *place = to;
        }
    }

    /// The table at a cursor, and the next cursor. Only the lowest [`SUFFIX_BITS`] count; after the last table they
    /// carry over into the higher bits.
    pub(super) fn scan(&self, cursor: u64) -> (&HashTable<Place>, u64) {
        let suffix = cursor.reverse_bits() >> (u64::BITS - SUFFIX_BITS);
        let number = self.table_number(suffix << SUFFIX_SHIFT);
        let is_split = (number | self.mask.div_ceil(2)) < self.tables.len();
        let suffix_bits = self.mask.count_ones() - u32::from(!is_split);
        let covered = 1 << (SUFFIX_BITS - suffix_bits);
        (&self.tables[number], (cursor | (covered - 1)) + 1)
    }

    #[inline(always)]
    fn table_number(&self, hash: u64) -> usize {
        let number = (hash >> SUFFIX_SHIFT) as usize & self.mask;
        if number < self.tables.len() { number } else { number & (self.mask >> 1) }
    }

    fn split(&mut self, hash_at: &impl Fn(Place) -> u64) {
        let new = self.tables.len();
        self.tables.push(HashTable::new());
        self.mask |= new;
        let old = new & (self.mask >> 1);
        let entries = self.tables[old].iter().map(|place| (hash_at(*place), *place));
        let (moved, kept) = entries.partition(|(hash, _)| self.table_number(*hash) == new);
        self.replace(old, kept, hash_at);
        self.replace(new, moved, hash_at);
    }

    fn rebuild(&mut self, number: usize, hash_at: &impl Fn(Place) -> u64) {
        let entries = self.tables[number].iter().map(|place| (hash_at(*place), *place)).collect();
        self.replace(number, entries, hash_at);
    }

    fn replace(&mut self, number: usize, entries: Vec<(u64, Place)>, hash_at: &impl Fn(Place) -> u64) {
        let mut table = HashTable::with_capacity(entries.len() + entries.len() / 8 + 1);
        for (hash, place) in entries {
            table.insert_unique(hash, place, |place| hash_at(*place));
        }
        self.allocated += allocated_size(table.allocation_size());
        self.allocated -= allocated_size(self.tables[number].allocation_size());
        self.tables[number] = table;
    }
}
