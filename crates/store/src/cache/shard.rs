//! One shard of the store: entries in stable slots, and a hash table that indexes them.

use std::ops::Range;

use hashbrown::HashTable;
use slab::Slab;

use crate::cache::entry::StoredEntry;

/// The entries of one shard.
#[derive(Default)]
pub(super) struct Shard {
    table: HashTable<u32>,
    entries: Slab<StoredEntry>,
}

impl Shard {
    /// The key's entry.
    #[inline]
    pub(super) fn find(&self, hash: u64, key: &[u8]) -> Option<&StoredEntry> {
        self.entries.get(self.slot(hash, key)?)
    }

    /// The slot of the key's entry.
    #[inline]
    pub(super) fn slot(&self, hash: u64, key: &[u8]) -> Option<usize> {
        let found = self.table.find(hash, |slot| self.entries[*slot as usize].key_bytes() == key)?;
        Some(*found as usize)
    }

    /// The slot of an entry that probably has this hash, without a look at the entry.
    #[inline]
    pub(super) fn likely_slot(&self, hash: u64) -> Option<usize> {
        self.table.iter_hash(hash).next().map(|slot| *slot as usize)
    }

    /// The entry in this slot.
    #[inline]
    pub(super) fn get(&self, slot: usize) -> Option<&StoredEntry> {
        self.entries.get(slot)
    }

    /// All entries, each with its slot, in the order of the slots.
    pub(super) fn slots(&self) -> impl Iterator<Item = (usize, &StoredEntry)> {
        self.entries.iter()
    }

    /// No entry is in this slot or a later one.
    pub(super) fn end(&self) -> usize {
        self.entries.capacity()
    }

    /// The entries in these slots.
    pub(super) fn range(&self, slots: Range<usize>) -> impl Iterator<Item = &StoredEntry> {
        (slots.start..slots.end.min(self.end())).filter_map(|slot| self.entries.get(slot))
    }

    /// Inserts an entry. Returns its slot, and the key's previous entry, which was there.
    pub(super) fn insert(
        &mut self,
        hash: u64,
        entry: StoredEntry,
        hash_of: impl Fn(&[u8]) -> u64,
    ) -> (usize, Option<StoredEntry>) {
        if let Some(slot) = self.slot(hash, entry.key_bytes()) {
            let former = std::mem::replace(&mut self.entries[slot], entry);
            self.entries[slot].inherit_uses(&former);
            return (slot, Some(former));
        }
        if self.entries.len() == self.entries.capacity() {
            // Grows by less than doubling, because each entry is charged only for its own slot.
            self.entries.reserve_exact(self.entries.len() / 8 + 1);
        }
        let slot = self.entries.insert(entry);
        let entries = &self.entries;
        self.table.insert_unique(hash, slot as u32, |slot| hash_of(entries[*slot as usize].key_bytes()));
        (slot, None)
    }

    /// Removes the entry in this slot, whose key has this hash.
    pub(super) fn remove(&mut self, hash: u64, slot: usize) -> StoredEntry {
        if let Ok(found) = self.table.find_entry(hash, |other| *other as usize == slot) {
            found.remove();
        }
        self.entries.remove(slot)
    }
}
