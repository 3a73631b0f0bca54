//! Tombstones: the recent purges of tags and key prefixes (T1 to T4).
//!
//! Such a purge visits no entry and no flight, because a node keeps no index of its entries, and a running load has no
//! tags yet. It leaves a tombstone instead, against which cached entries and the results of flights are checked.
//!
//! Purges and the starts of flights get distinct timestamps under one lock, which orders them even if the clock stands
//! still. Tags and prefixes are identified by a 64-bit hash. Two with the same hash share their purges, which is safe.
//!
//! The tables are bounded. A full one merges its older tombstones into one that matches whatever any of them could.
//! A table is also full if it would have to grow while the node's tables are at their ceiling.
//!
//! Lock order: the lock is taken last, also under the store's locks.

use std::collections::BTreeMap;
use std::time::Duration;

use ahash::RandomState;
use groupcache_cluster::selector::Selector;
use groupcache_memory::table_budget::{Table, TableBudget, TableCharge};
use groupcache_store::cache::Invalidations;
use groupcache_store::metadata::StoredTags;
use groupcache_store::timestamp::{AtomicTimestamp, Timestamp};
use hashbrown::HashMap;
use parking_lot::RwLock;
use tokio::time::Instant;

/// The usual limit on tombstones of tags, and likewise of prefixes. A full table takes 1.6 MiB.
pub(crate) const MAX_TOMBSTONES: usize = 50_000;

/// Merging tombstones before their sweep hides unrelated entries, so a table grows for up to this many of them: all
/// that a change feed removes for one transaction. It then takes 3.2 MiB.
const MAX_UNSWEPT: usize = 100_000;

/// The least number of new tombstones between two merges, each of which visits the whole table.
const MERGE_INTERVAL: usize = MAX_TOMBSTONES / 4;

/// A table may grow to this many even at the ceiling.
const MIN_TOMBSTONES: usize = 256;

/// The last of some purges. The default is that there was none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tombstone {
    at: Timestamp,
    window_end: Timestamp,
}

impl Tombstone {
    fn merge(self, other: Tombstone) -> Self {
        Tombstone { at: self.at.max(other.at), window_end: self.window_end.max(other.window_end) }
    }

    /// True if the purge came after `start`.
    pub(crate) fn is_after(self, start: Timestamp) -> bool {
        self.at > start
    }

    /// True if a peer that was asked at `start` may not have been purged yet.
    pub(crate) fn is_in_window(self, start: Timestamp) -> bool {
        self.is_after(start) || start < self.window_end
    }

    /// True if a source with this lag that was asked at `start`, after the purge, may have returned the old value.
    pub(crate) fn is_in_lag(self, start: Timestamp, lag: Duration) -> bool {
        !self.is_after(start) && start < self.lag_end(lag)
    }

    /// When a source with this lag no longer returns the value from before the purge.
    pub(crate) fn lag_end(self, lag: Duration) -> Timestamp {
        self.at.after(lag)
    }
}

/// A place in the order of purges: the start of a Get, a flight or a Set.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Checkpoint {
    pub(crate) at: Timestamp,
    /// The last purge before it, of any tag or prefix.
    last_purge: Tombstone,
}

/// The tombstones of one group.
pub(crate) struct Tombstones {
    tables: RwLock<Tables>,
    clock: AtomicTimestamp,
    hasher: RandomState,
    charge: TableCharge,
}

#[derive(Default)]
struct Tables {
    tags: TombstoneTable,
    prefixes: TombstoneTable,
    /// The last purge for each length of a prefix. A key is looked up once for each.
    prefix_lengths: BTreeMap<usize, Timestamp>,
    /// The number of tags and prefixes purged so far.
    count: usize,
}

#[derive(Default)]
struct TombstoneTable {
    by_hash: HashMap<u64, Tombstone, RandomState>,
    /// Stands for the tombstones that were dropped.
    merged: Tombstone,
    /// Stands for all of them.
    last: Tombstone,
    /// The number of tombstones that the last merge has left.
    kept: usize,
}

impl Tombstones {
    pub(crate) fn new(hasher: RandomState, budget: &TableBudget) -> Self {
        let charge = budget.charge(Table::Invalidations);
        Tombstones { tables: RwLock::default(), clock: AtomicTimestamp::default(), hasher, charge }
    }

    /// A checkpoint after all purges so far, whose entries are hidden by now, and before all later ones.
    pub(crate) fn checkpoint(&self, now: Instant) -> Checkpoint {
        let tables = self.tables.read();
        let last_purge = tables.tags.last.merge(tables.prefixes.last);
        Checkpoint { at: self.clock.advance(Timestamp::of(now)), last_purge }
    }

    /// Records a purge, and calls `hide` with its time before any other call sees it. If this merges tombstones,
    /// returns the time of the newest of them. `unswept` is the time of the oldest purge that awaits a sweep.
    ///
    /// `now` is read under the lock, so that the purge is no earlier than the load of any entry that has passed its
    /// check.
    pub(crate) fn add(
        &self,
        selector: &Selector,
        window: Duration,
        unswept: Option<Timestamp>,
        now: impl FnOnce() -> Instant,
        hide: impl FnOnce(Timestamp),
    ) -> Option<Timestamp> {
        let tables = &mut *self.tables.write();
        let now = Timestamp::of(now());
        let tombstone = Tombstone { at: self.clock.advance(now), window_end: now.after(window) };
        let unswept = unswept.unwrap_or(tombstone.at);
        let may_grow = self.charge.may_grow();
        let mut merged = None;
        for tag in selector.tags() {
            merged = merged.max(tables.tags.insert(self.hash(tag.as_bytes()), tombstone, unswept, may_grow));
        }
        for prefix in selector.prefixes() {
            merged = merged.max(tables.prefixes.insert(self.hash(prefix), tombstone, unswept, may_grow));
            tables.prefix_lengths.insert(prefix.len(), tombstone.at);
        }
        if merged.is_some() {
            tables.forget_merged_lengths();
        }
        self.charge.resize(tables.bytes());
        tables.count += selector.tags().len() + selector.prefixes().len();
        hide(tombstone.at);
        merged
    }

    /// Merges the tombstones that are swept, and whose window and lag had ended by this time.
    pub(crate) fn trim(&self, ended_by: Instant, lag: Duration, unswept: Option<Timestamp>) {
        let ended_by = Timestamp::of(ended_by);
        let is_obsolete = |tombstone: Tombstone| {
            tombstone.window_end.max(tombstone.lag_end(lag)) < ended_by
                && unswept.is_none_or(|unswept| tombstone.at < unswept)
        };
        let tables = &mut *self.tables.write();
        tables.tags.merge_if(is_obsolete);
        tables.prefixes.merge_if(is_obsolete);
        tables.forget_merged_lengths();
        self.charge.resize(tables.bytes());
    }

    /// The number of tags and prefixes purged so far.
    pub(crate) fn count(&self) -> usize {
        self.tables.read().count
    }

    /// The last purge that matches an entry.
    pub(crate) fn matching(&self, key: &[u8], tags: StoredTags<'_>) -> Tombstone {
        let tables = self.tables.read();
        let prefixes = tables.prefix_lengths.keys().map_while(|length| key.get(..*length));
        let by_prefix = tables.prefixes.find(prefixes.map(|prefix| self.hash(prefix)));
        if tags.is_empty() {
            by_prefix
        } else if tags.are_unknown() {
            by_prefix.merge(tables.tags.last)
        } else {
            by_prefix.merge(tables.tags.find(tags.iter().map(|tag| self.hash(tag))))
        }
    }

    /// Like [`Tombstones::matching`], for the purges before a checkpoint. If a later one has replaced their tombstone,
    /// the last purge before the checkpoint stands for them.
    pub(crate) fn matching_before(&self, key: &[u8], tags: StoredTags<'_>, before: Checkpoint) -> Tombstone {
        let found = self.matching(key, tags);
        let last = before.last_purge;
        Tombstone { at: found.at.min(last.at), window_end: found.window_end.min(last.window_end) }
    }

    fn hash(&self, name: &[u8]) -> u64 {
        self.hasher.hash_one(name)
    }
}

impl Invalidations for Tombstones {
    fn last_invalidated(&self, key: &[u8], tags: StoredTags<'_>) -> Timestamp {
        self.matching(key, tags).at
    }
}

impl Tables {
    fn bytes(&self) -> usize {
        self.tags.by_hash.allocation_size() + self.prefixes.by_hash.allocation_size()
    }

    fn forget_merged_lengths(&mut self) {
        self.prefix_lengths.retain(|_, last| *last > self.prefixes.merged.at);
    }
}

impl TombstoneTable {
    fn find(&self, hashes: impl Iterator<Item = u64>) -> Tombstone {
        hashes.filter_map(|hash| self.by_hash.get(&hash).copied()).fold(self.merged, Tombstone::merge)
    }

    /// Returns the time of the merged tombstone if the table was full.
    fn insert(
        &mut self,
        hash: u64,
        tombstone: Tombstone,
        unswept: Timestamp,
        may_grow: bool,
    ) -> Option<Timestamp> {
        self.last = self.last.merge(tombstone);
        let present = self.by_hash.entry(hash).or_default();
        *present = present.merge(tombstone);
        let length = self.by_hash.len();
        if !may_grow && length >= self.by_hash.capacity().max(MIN_TOMBSTONES) {
            return Some(self.merge_older(unswept, length / 2, length - length / 4));
        }
        let is_full = length > MAX_TOMBSTONES.max(self.kept + MERGE_INTERVAL);
        is_full.then(|| self.merge_older(unswept, MAX_TOMBSTONES / 2, MAX_UNSWEPT))
    }

    fn merge_if(&mut self, is_obsolete: impl Fn(Tombstone) -> bool) {
        for (_, tombstone) in self.by_hash.extract_if(|_, tombstone| is_obsolete(*tombstone)) {
            self.merged = self.merged.merge(tombstone);
        }
        self.kept = self.kept.min(self.by_hash.len());
        self.by_hash.shrink_to_fit();
    }

    /// Keeps the newest `usual` tombstones, or all that are unswept if those are at most `max_unswept`.
    fn merge_older(&mut self, unswept: Timestamp, usual: usize, max_unswept: usize) -> Timestamp {
        // Drained and refilled, because a table with deleted slots grows instead of reusing them.
        let mut all: Vec<(u64, Tombstone)> = self.by_hash.drain().collect();
        let needed = all.iter().filter(|(_, tombstone)| tombstone.at >= unswept).count();
        self.kept = if needed > max_unswept { usual } else { needed.max(usual) };
        let excess = all.len() - self.kept;
        all.select_nth_unstable_by_key(excess, |(hash, tombstone)| (tombstone.at, *hash));
        let (older, newer) = all.split_at(excess);
        self.merged = older.iter().map(|(_, tombstone)| *tombstone).fold(self.merged, Tombstone::merge);
        self.by_hash.shrink_to(self.kept.max(MAX_TOMBSTONES));
        self.by_hash.extend(newer.iter().copied());
        self.merged.at
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const WINDOW: Duration = Duration::from_secs(1);

    /// Purges a prefix, and returns the time of that.
    fn purge(tombstones: &Tombstones, prefix: &str, unswept: Option<Timestamp>, now: Instant) -> Timestamp {
        let selector =
            Selector::new(Vec::new(), vec![Bytes::from(prefix.to_owned())]).expect("a valid prefix");
        let mut time = Timestamp::MIN;
        tombstones.add(&selector, WINDOW, unswept, || now, |at| time = at);
        time
    }

    fn last_purge(tombstones: &Tombstones, key: &str) -> Timestamp {
        tombstones.matching(key.as_bytes(), StoredTags::UNKNOWN).at
    }

    /// Catches: a trim that forgets a purge, or hides unrelated entries by merging an unswept one.
    #[test]
    fn a_trim_merges_only_swept_tombstones() {
        let tombstones = Tombstones::new(RandomState::new(), &TableBudget::unlimited());
        let now = Instant::now();
        let swept = purge(&tombstones, "a", None, now);
        let unswept = purge(&tombstones, "b", None, now);
        tombstones.trim(now + 2 * WINDOW, 2 * WINDOW, Some(unswept));
        assert_eq!(last_purge(&tombstones, "c"), Timestamp::MIN, "the source may still lag");
        tombstones.trim(now + 2 * WINDOW, Duration::ZERO, Some(unswept));
        assert_eq!(["a", "b", "c"].map(|key| last_purge(&tombstones, key)), [swept, unswept, swept]);
    }

    #[test]
    fn at_the_ceiling_a_table_stops_growing_but_forgets_no_purge() {
        let budget = TableBudget::unlimited();
        budget.set_guaranteed(0);
        budget.set_ceiling(0, 1);
        let tombstones = Tombstones::new(RandomState::new(), &budget);
        let now = Instant::now();
        let first = purge(&tombstones, "first", None, now);
        let times: Vec<_> =
            (0..5_000).map(|n| purge(&tombstones, &format!("{n}:"), Some(first), now)).collect();
        assert!(budget.bytes(Table::Invalidations) < 16 << 10);
        for (number, time) in times.into_iter().enumerate() {
            assert!(last_purge(&tombstones, &format!("{number}:key")) >= time);
        }
    }
}
