//! The primary's directory of the hot copies that it has lent (O3).

use std::collections::BTreeMap;

use groupcache_store::value::Key;

use crate::layout::placement::Nodes;

/// What a record costs apart from its key.
const RECORD_BYTES: u64 = 128;

/// The borrowers of each key, by its hash. A key whose hash is taken is not lent.
#[derive(Debug, Default)]
pub(crate) struct HotCopyDirectory {
    keys: BTreeMap<u64, (Key, Nodes)>,
    bytes: u64,
}

impl HotCopyDirectory {
    /// Records a borrower. Returns false if another key has this hash.
    pub(crate) fn lend(&mut self, hash: u64, key: &Key, node: usize) -> bool {
        let (lent, borrowers) = self.keys.entry(hash).or_insert_with(|| {
            self.bytes += bytes(key);
            (key.clone(), Nodes::new())
        });
        if lent == key && !borrowers.contains(&node) {
            borrowers.push(node);
        }
        lent == key
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn borrowers(&self, hash: u64) -> &[usize] {
        self.keys.get(&hash).map_or(&[], |(_, borrowers)| borrowers)
    }

    pub(crate) fn is_lent(&self, hash: u64, key: &Key) -> bool {
        self.keys.get(&hash).is_some_and(|(lent, _)| lent == key)
    }

    /// Forgets the borrowers of a key. The caller must invalidate their copies.
    pub(crate) fn take(&mut self, hash: u64, key: &Key) -> Nodes {
        if !self.is_lent(hash, key) {
            return Nodes::new();
        }
        self.bytes -= bytes(key);
        self.keys.remove(&hash).map(|(_, borrowers)| borrowers).unwrap_or_default()
    }

    /// A key to recall before the one with this hash is lent, if the directory is full. Taking the next hash amounts to
    /// random replacement.
    pub(crate) fn victim(&self, hash: u64, max_bytes: u64) -> Option<(u64, Key)> {
        let is_full = self.bytes >= max_bytes && !self.keys.contains_key(&hash);
        let next = self.keys.range(hash..).chain(&self.keys).next().filter(|_| is_full);
        next.map(|(hash, (key, _))| (*hash, key.clone()))
    }
}

fn bytes(key: &Key) -> u64 {
    RECORD_BYTES + key.as_bytes().len() as u64
}
