//! The key that a client watches.

use std::sync::Arc;

use bytes::Bytes;
use groupcache_cluster::operation::value_of;
use groupcache_ring::hash::xxh64;
use groupcache_store::value::Entry;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::redis::reply::Reply;

/// A key with the canonical name of its group.
pub(super) type GroupKey = (Arc<str>, Bytes);

/// What a client has watched since its last EXEC. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct Watch(Arc<Mutex<Option<Result<Watched, Reply>>>>);

/// A key as it was at WATCH.
#[derive(Clone, Debug)]
pub(super) struct Watched {
    pub(super) key: GroupKey,
    pub(super) state: KeyState,
}

/// What tells later whether a key has changed.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct KeyState {
    /// The hash of the value, which may be large.
    tag: Option<u64>,
    /// The version of the write that stored the value. It distinguishes the value from an equal one stored later.
    version: Option<u64>,
    /// True if the client has read a different value since. A missing key has no version, so this is the only sign that
    /// it was created and removed again.
    has_read_other: bool,
}

fn tag_of(entry: Option<&Entry>) -> Option<u64> {
    value_of(entry).map(|value| xxh64(value))
}

impl KeyState {
    pub(super) fn of(present: Option<&Entry>) -> Self {
        let version = present.and_then(|entry| entry.source_version);
        KeyState { tag: tag_of(present), version, has_read_other: false }
    }

    /// True if the key, which now has this entry, was not changed.
    pub(super) fn is_unchanged(&self, present: Option<&Entry>) -> bool {
        let version = present.and_then(|entry| entry.source_version);
        !self.has_read_other && self.version == version && self.tag == tag_of(present)
    }
}

impl Watch {
    /// Adds a key, or the reason why it cannot be watched.
    pub(super) fn add(&self, new: Result<Watched, Reply>) {
        let mut watched = self.0.lock();
        *watched = Some(match (watched.take(), new) {
            (Some(Err(refused)), _) | (_, Err(refused)) => Err(refused),
            (Some(Ok(first)), Ok(new)) if first.key != new.key => Err(Reply::error(
                "EXECABORT Transaction discarded: only one key can be watched here, because keys have different owners",
            )),
            (Some(Ok(first)), _) | (None, Ok(first)) => Ok(first),
        });
    }

    /// Notes the entry that a command of the client has seen.
    pub(super) fn note_read(&self, key: &GroupKey, entry: Option<&Entry>) {
        if let Some(Ok(watched)) = &mut *self.0.lock()
            && watched.key == *key
        {
            watched.state.has_read_other |= watched.state.tag != tag_of(entry);
        }
    }

    /// The same for a command that has left the value at the primary. Another value has another version anyway.
    pub(super) fn note_presence(&self, key: &GroupKey, exists: bool) {
        if let Some(Ok(watched)) = &mut *self.0.lock()
            && watched.key == *key
        {
            watched.state.has_read_other |= watched.state.tag.is_some() != exists;
        }
    }

    /// The watched key, or the error with which EXEC must reply.
    pub(super) fn take(&self) -> Option<Result<Watched, Reply>> {
        self.0.lock().take()
    }
}
