//! The keys and tags that transactions have changed, by group, in bounded memory.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;

/// The maximum number of keys per transaction. Beyond it, flushing the groups is faster than removing the keys.
pub const MAX_KEYS: usize = 100_000;

/// The same limit in bytes.
const MAX_BYTES: usize = 8 << 20;

/// The memory overhead per key, in bytes.
const OVERHEAD: usize = 100;

/// The entries to invalidate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    groups: BTreeMap<Arc<str>, Outdated>,
    keys: usize,
    bytes: usize,
}

/// The entries to invalidate in one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outdated {
    /// Those with these keys or tags.
    Named(HashSet<Name>),
    /// All entries.
    All,
}

/// What a changed row invalidates. A tag counts as a key in the limits.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Name {
    /// The entry with this key.
    Key(Bytes),
    /// The entries with this tag.
    Tag(Bytes),
}

impl Name {
    /// The key or tag.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        let (Name::Key(bytes) | Name::Tag(bytes)) = self;
        bytes
    }
}

impl Changes {
    /// True if nothing is outdated.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// The memory usage in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.bytes + self.keys * OVERHEAD
    }

    /// The outdated entries of each group.
    pub fn into_groups(self) -> impl Iterator<Item = (Arc<str>, Outdated)> {
        self.groups.into_iter()
    }

    /// The groups that must be flushed.
    pub(crate) fn flushed_groups(&self) -> impl Iterator<Item = &Arc<str>> {
        self.groups.iter().filter(|(_, outdated)| matches!(outdated, Outdated::All)).map(|(group, _)| group)
    }

    /// Adds other changes.
    pub fn merge(&mut self, other: &Changes) {
        for (group, outdated) in &other.groups {
            match outdated {
                Outdated::All => self.add_all(group),
                Outdated::Named(keys) => keys.iter().for_each(|key| self.add(group, key)),
            }
        }
    }

    /// Adds a key or tag. If there are too many, marks the group for a flush instead.
    pub(crate) fn add(&mut self, group: &Arc<str>, key: &Name) {
        let is_full = self.keys >= MAX_KEYS || self.bytes + key.bytes().len() > MAX_BYTES;
        let outdated =
            self.groups.entry(Arc::clone(group)).or_insert_with(|| Outdated::Named(HashSet::new()));
        let Outdated::Named(keys) = outdated else { return };
        if keys.contains(key) {
            return;
        }
        if is_full {
            self.add_all(group);
        } else {
            keys.insert(key.clone());
            self.keys += 1;
            self.bytes += key.bytes().len();
        }
    }

    /// Adds all entries of a group.
    pub(crate) fn add_all(&mut self, group: &Arc<str>) {
        if let Some(Outdated::Named(keys)) = self.groups.insert(Arc::clone(group), Outdated::All) {
            self.keys -= keys.len();
            self.bytes -= keys.iter().map(|key| key.bytes().len()).sum::<usize>();
        }
    }

    /// True if all of these groups are already marked for a flush.
    pub(crate) fn have_all(&self, groups: &[Arc<str>]) -> bool {
        groups.iter().all(|group| self.groups.get(group) == Some(&Outdated::All))
    }

    /// Frees memory by replacing all keys with flushes of their groups.
    pub(crate) fn shrink(&mut self) {
        let groups: Vec<Arc<str>> = self.groups.keys().cloned().collect();
        groups.iter().for_each(|group| self.add_all(group));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Catches: memory usage that grows without bound with the rows of a transaction.
    #[test]
    fn too_many_keys_become_a_flush() {
        let groups: [Arc<str>; 2] = ["orders".into(), "users".into()];
        let mut changes = Changes::default();
        for number in 0..MAX_KEYS {
            changes.add(&groups[number % 2], &Name::Key(number.to_string().into()));
            changes.add(&groups[0], &Name::Key("0".into()));
        }
        assert_eq!(changes.keys, MAX_KEYS);
        changes.add(&groups[0], &Name::Tag("0".into()));
        assert!(changes.have_all(&groups[..1]) && !changes.have_all(&groups));
        assert_eq!(changes.keys, MAX_KEYS / 2, "the keys of the other group stay");

        let large = Bytes::from(vec![b'x'; MAX_BYTES / 2]);
        let mut merged = Changes::default();
        merged.add(&groups[1], &Name::Key(large.clone()));
        merged.merge(&changes);
        assert!(merged.have_all(&groups[..1]) && merged.size() < 2 * MAX_BYTES);
        merged.add(&groups[1], &Name::Tag(large.slice(1..)));
        assert!(merged.have_all(&groups) && merged.size() == 0);
    }
}
