//! Recognizes the purges of a client's own writes, for NOLOOP.
//!
//! A purge does not name its client. So each write of such a client cancels one purge of its key. If that was another
//! client's, the write's own purge follows and notifies the client instead.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::purges::Purge;

/// A write of one key by a NOLOOP client.
#[derive(Debug)]
pub(super) struct OwnWrite {
    pub(super) client: u64,
    group: Arc<str>,
    pub(super) key: Bytes,
    /// Set once the write has succeeded.
    is_confirmed: AtomicBool,
}

impl OwnWrite {
    pub(super) fn new(client: u64, group: Arc<str>, key: &[u8]) -> Arc<Self> {
        Arc::new(OwnWrite { client, group, key: Bytes::copy_from_slice(key), is_confirmed: false.into() })
    }

    pub(super) fn confirm(&self) {
        self.is_confirmed.store(true, Ordering::Release);
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.is_confirmed.load(Ordering::Acquire)
    }
}

/// Removes and returns the writes that may have caused this purge: at most one for each client and key.
pub(super) fn take_matching(pending: &mut Vec<Arc<OwnWrite>>, purge: &Purge) -> Vec<Arc<OwnWrite>> {
    let PurgeTarget::Keys(keys) = &purge.what else {
        // It may stand for lost purges, so none of its group's writes can count on another.
        pending.retain(|write| !purge.names.contains(&write.group));
        return Vec::new();
    };
    let mut taken = Vec::<Arc<OwnWrite>>::new();
    pending.retain(|write| {
        let is_taken = purge.names.contains(&write.group)
            && keys.iter().any(|key| write.key == key.as_bytes())
            && !taken.iter().any(|other| other.client == write.client && other.key == write.key);
        taken.extend(is_taken.then(|| Arc::clone(write)));
        !is_taken
    });
    taken
}
