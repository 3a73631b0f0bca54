//! What a store and its compressor tell each other outside the store's locks.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::value::Key;

/// One in this many hits on compressed entries is reported, so that a key's chance follows its share of them.
const REPORTED_HITS: u64 = 32;

/// Further hits are not reported until the compressor has taken these.
const MAX_REPORTED_KEYS: usize = 256;

/// Whether a cache waits for its first dictionary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Demand {
    /// It has no compressor, or that has already decided.
    #[default]
    None,
    /// Its compressor starts when memory is short.
    Possible,
    /// A handoff will not fit, and waits for the compressor.
    Urgent,
}

#[derive(Default)]
pub(super) struct Signals {
    /// Spares the inserts of other caches a lock.
    pub(super) has_dictionary: AtomicBool,
    pub(super) demand: Mutex<Demand>,
    hits: AtomicU64,
    pub(super) hit_keys: Mutex<Vec<Key>>,
    pub(super) failures: AtomicU64,
}

impl Signals {
    pub(super) fn note_hit(&self, key: &[u8]) {
        if self.hits.fetch_add(1, Ordering::Relaxed).is_multiple_of(REPORTED_HITS)
            && let Some(mut keys) = self.hit_keys.try_lock()
            && keys.len() < MAX_REPORTED_KEYS
        {
            keys.push(Key::from_entry(Bytes::copy_from_slice(key)));
        }
    }
}
