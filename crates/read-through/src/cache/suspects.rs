//! The audit's tables: the keys whose value has changed, until their verdict, and those whose Remove was missed.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ahash::RandomState;
use bytes::Bytes;
use groupcache_cluster::activity::recent::MAX_KEY_BYTES;
use groupcache_cluster::explanation::MissedRemove;
use groupcache_store::metadata::Metadata;
use groupcache_store::scale::Scale;
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::Key;
use hashbrown::HashMap;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::cache::fingerprint::Fingerprint;
use crate::cache::tombstones::Tombstones;
use crate::generation::Generation;

/// The memory for suspects at full scale: about 4,000 with short keys and no tags.
const MAX_SUSPECT_BYTES: usize = 1 << 20;

/// A suspect is given up if its key is not loaded within this time after it is due.
const MAX_WAIT: Duration = Duration::from_secs(600);

/// The missed keys on record at full scale.
const MAX_MISSED: usize = 256;

/// A key for which a load has returned another value than the cached one.
#[derive(Clone)]
pub(crate) struct Suspect {
    pub(crate) key: Key,
    /// When that load was sent, and the key's generation then.
    pub(crate) sent_at: Instant,
    pub(crate) generation: Generation,
    /// Set once a purge is known to have covered the key. The records of purges cannot tell that later, because old
    /// ones are merged.
    pub(crate) is_purged: bool,
    /// The purges of tags and prefixes up to here are included in `is_purged`.
    pub(crate) checked_until: Timestamp,
    /// The end of the grace period. The first load from then on decides.
    pub(crate) due: Instant,
    /// That of the replaced value, whose tags a removal would name.
    pub(crate) old_metadata: Metadata,
    pub(crate) new_value: Fingerprint,
}

impl Suspect {
    /// True if the key, one of its prefixes or one of the old value's tags has been purged since the load was sent.
    pub(crate) fn was_purged(&self, tombstones: &Tombstones) -> bool {
        let tags = self.old_metadata.stored_tags();
        self.is_purged || tombstones.matching(self.key.as_bytes(), tags).is_after(self.checked_until)
    }

    /// A hash table has up to two slots for each element.
    fn bytes(&self) -> usize {
        2 * size_of::<(u64, Self)>() + self.key.as_bytes().len() + self.old_metadata.len()
    }
}

/// The tables of one group. Keys are identified by their hash.
pub(crate) struct Suspects {
    scale: Scale,
    tables: Mutex<Tables>,
    /// Spares purges the lock while there are no suspects.
    may_have_suspects: AtomicBool,
}

#[derive(Default)]
struct Tables {
    suspects: HashMap<u64, Suspect, RandomState>,
    suspect_bytes: usize,
    /// The newest first.
    missed: VecDeque<(u64, MissedRemove)>,
}

impl Suspects {
    pub(crate) fn new(scale: Scale) -> Self {
        Suspects { scale, tables: Mutex::default(), may_have_suspects: AtomicBool::new(false) }
    }

    /// Returns false if the table is full, or has the key already.
    pub(crate) fn insert(&self, hash: u64, suspect: Suspect) -> bool {
        let mut tables = self.tables.lock();
        let bytes = tables.suspect_bytes + suspect.bytes();
        if bytes > self.scale.apply(MAX_SUSPECT_BYTES) || tables.suspects.contains_key(&hash) {
            return false;
        }
        tables.suspect_bytes = bytes;
        tables.suspects.insert(hash, suspect);
        self.may_have_suspects.store(true, Ordering::SeqCst);
        true
    }

    /// Call it after the key's generation was raised.
    pub(crate) fn note_purge(&self, hash: u64) {
        if self.may_have_suspects.load(Ordering::SeqCst)
            && let Some(suspect) = self.tables.lock().suspects.get_mut(&hash)
        {
            suspect.is_purged = true;
        }
    }

    /// Applies the purges of tags and prefixes so far, whose tombstones may then be merged.
    pub(crate) fn apply_tombstones(&self, tombstones: &Tombstones, now: Instant) {
        let mut tables = self.tables.lock();
        if tables.suspects.is_empty() {
            return;
        }
        let checkpoint = tombstones.checkpoint(now);
        for suspect in tables.suspects.values_mut() {
            suspect.is_purged = suspect.was_purged(tombstones);
            suspect.checked_until = checkpoint.at;
        }
    }

    pub(crate) fn get(&self, hash: u64) -> Option<Suspect> {
        self.tables.lock().suspects.get(&hash).cloned()
    }

    /// Returns false if another load has removed the suspect first.
    pub(crate) fn remove(&self, hash: u64) -> bool {
        let mut tables = self.tables.lock();
        let Some(suspect) = tables.suspects.remove(&hash) else { return false };
        tables.suspect_bytes -= suspect.bytes();
        true
    }

    /// Drops the suspects that have waited too long for a load, and returns their number.
    pub(crate) fn trim(&self, now: Instant) -> usize {
        let mut tables = self.tables.lock();
        let before = tables.suspects.len();
        tables.suspects.retain(|_, suspect| now.saturating_duration_since(suspect.due) < MAX_WAIT);
        tables.suspects.shrink_to_fit();
        tables.suspect_bytes = tables.suspects.values().map(Suspect::bytes).sum();
        self.may_have_suspects.store(!tables.suspects.is_empty(), Ordering::SeqCst);
        before - tables.suspects.len()
    }

    pub(crate) fn note_missed(&self, key: &Key, hash: u64, now: Instant) {
        let key = key.as_bytes();
        let mut missed = MissedRemove::new(now, Bytes::copy_from_slice(&key[..key.len().min(MAX_KEY_BYTES)]));
        missed.is_cut = key.len() > MAX_KEY_BYTES;
        let mut tables = self.tables.lock();
        tables.missed.retain(|(other, _)| *other != hash);
        tables.missed.truncate(self.scale.apply(MAX_MISSED) - 1);
        tables.missed.push_front((hash, missed));
    }

    /// The keys whose Remove was missed, the newest first.
    pub(crate) fn missed(&self) -> Vec<MissedRemove> {
        self.tables.lock().missed.iter().map(|(_, missed)| missed.clone()).collect()
    }

    /// When a Remove of the key was last found missing.
    pub(crate) fn missed_at(&self, hash: u64) -> Option<Instant> {
        self.tables.lock().missed.iter().find(|(other, _)| *other == hash).map(|(_, missed)| missed.at)
    }

    pub(crate) fn bytes(&self) -> usize {
        let tables = self.tables.lock();
        let keys: usize = tables.missed.iter().map(|(_, missed)| missed.key.len()).sum();
        let missed = tables.missed.capacity() * size_of::<(u64, MissedRemove)>() + keys;
        tables.suspect_bytes.max(tables.suspects.allocation_size()) + missed
    }
}
