//! Records, in a fixed amount of memory, which keys an HTTP loader has requested and the status of each response.

use std::hash::{BuildHasher, RandomState};

use groupcache_store::value::Key;
use http::StatusCode;
use parking_lot::Mutex;

/// The number of records. A key displaces any other key that hashes to the same slot.
const SLOTS: usize = 1024;

/// The last requests of one loader and group. Their URLs are not stored, because they follow from the keys.
#[derive(Debug)]
pub(super) struct RequestLog {
    hasher: RandomState,
    /// The hash of a key, and the status.
    slots: Mutex<Vec<(u64, Option<StatusCode>)>>,
}

impl RequestLog {
    pub(super) fn new() -> Self {
        RequestLog { hasher: RandomState::new(), slots: Mutex::new(vec![(0, None); SLOTS]) }
    }

    /// Records a request; without a status as long as it has no response.
    pub(super) fn record(&self, key: &Key, status: Option<StatusCode>) {
        let hash = self.hasher.hash_one(key);
        self.slots.lock()[hash as usize % SLOTS] = (hash, status);
    }

    /// What was last recorded for a key.
    pub(super) fn find(&self, key: &Key) -> Option<Option<StatusCode>> {
        let hash = self.hasher.hash_one(key);
        let (recorded, status) = self.slots.lock()[hash as usize % SLOTS];
        (recorded == hash).then_some(status)
    }
}
