//! Remembers the invalidations of one lease, in bounded memory.
//!
//! A scan of the cache would delay the acknowledgement for which a write waits. So the removal of a tag, a prefix or a
//! group leaves a tombstone, against which a copy is checked at its next hit.

use std::collections::{BTreeSet, HashMap};

use ahash::RandomState;
use groupcache_proto::cache as wire;

/// Keys are remembered only for answers that are in flight, because stored copies are removed at once.
const MAX_KEYS: usize = 1_500;

/// A copy is lost if it has no hit while half as many tombstones are added.
pub(super) const MAX_TOMBSTONES: usize = 7_000;

/// What an invalidation names within a group.
#[derive(Clone, Copy, Hash)]
enum Name<'a> {
    Key(&'a [u8]),
    Tag(&'a str),
    Prefix(&'a [u8]),
}

/// The sequence of the last invalidation of each name. Hash collisions and forgetting can only make it too high, which
/// costs a miss.
#[derive(Debug, Default)]
struct Sequences<const CAPACITY: usize> {
    by_hash: HashMap<u64, u64, RandomState>,
    /// The highest sequence that was forgotten.
    floor: u64,
    last: u64,
}

impl<const CAPACITY: usize> Sequences<CAPACITY> {
    fn insert(&mut self, group: &str, name: Name<'_>, sequence: u64) {
        if self.by_hash.len() >= CAPACITY {
            let mut sequences: Vec<u64> = self.by_hash.values().copied().collect();
            self.floor = *sequences.select_nth_unstable(CAPACITY / 2).1;
            self.by_hash.retain(|_, sequence| *sequence > self.floor);
        }
        // A resumed lease repeats invalidations, which must not hide later ones.
        let highest = self.get(group, name).max(sequence);
        self.by_hash.insert(self.by_hash.hasher().hash_one((group, name)), highest);
        self.last = self.last.max(sequence);
    }

    fn get(&self, group: &str, name: Name<'_>) -> u64 {
        self.by_hash.get(&self.by_hash.hasher().hash_one((group, name))).copied().unwrap_or(self.floor)
    }
}

#[derive(Debug, Default)]
pub(super) struct Invalidations {
    recalled_below: u64,
    keys: Sequences<MAX_KEYS>,
    tombstones: Sequences<MAX_TOMBSTONES>,
    /// The lengths of all removed prefixes, which are at most 1,024 bytes.
    prefix_lengths: BTreeSet<usize>,
}

impl Invalidations {
    pub(super) fn record(&mut self, invalidation: &wire::Invalidation) {
        let wire::Invalidation { sequence, group, .. } = invalidation;
        self.recalled_below = self.recalled_below.max(invalidation.recall_below);
        for key in &invalidation.keys {
            self.keys.insert(group, Name::Key(key), *sequence);
        }
        for tag in &invalidation.tags {
            self.tombstones.insert(group, Name::Tag(tag), *sequence);
        }
        let empty_prefix = invalidation.whole_group.then_some(&[][..]);
        for prefix in invalidation.prefixes.iter().map(|prefix| &prefix[..]).chain(empty_prefix) {
            self.prefix_lengths.insert(prefix.len());
            self.tombstones.insert(group, Name::Prefix(prefix), *sequence);
        }
    }

    pub(super) fn is_recalled(&self, sequence: u64) -> bool {
        sequence < self.recalled_below
    }

    pub(super) fn has_key_after(&self, sequence: u64, group: &str, key: &[u8]) -> bool {
        self.keys.get(group, Name::Key(key)) > sequence
    }

    pub(super) fn last_tombstone(&self) -> u64 {
        self.tombstones.last
    }

    pub(super) fn has_tombstone_after(
        &self,
        sequence: u64,
        group: &str,
        key: &[u8],
        tags: &[String],
    ) -> bool {
        let prefixes = self.prefix_lengths.range(..=key.len()).map(|length| Name::Prefix(&key[..*length]));
        let mut names = tags.iter().map(|tag| Name::Tag(tag)).chain(prefixes);
        names.any(|name| self.tombstones.get(group, name) > sequence)
    }
}
