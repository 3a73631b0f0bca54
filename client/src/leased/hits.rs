//! The hits on the copies of one lease, until a heartbeat reports them to the node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::cache as wire;
use parking_lot::Mutex;

/// A report names a sample of the keys, so that the node does not evict the entries that are read most.
const MAX_KEYS_PER_GROUP: usize = 64;
const MAX_KEY_BYTES: usize = 8 << 10;

/// How long a copy stays out of the sample, which lets the others in.
const PAUSE_SECONDS: u64 = 10;

#[derive(Default)]
pub(super) struct Hits(Mutex<BTreeMap<String, Arc<GroupHits>>>);

#[derive(Default)]
struct GroupHits {
    count: AtomicU32,
    keys: Mutex<Vec<Bytes>>,
    /// Spares hits the lock.
    is_full: AtomicBool,
}

/// Counts the hits of one copy.
pub(super) struct CopyHits {
    group: Arc<GroupHits>,
    /// The second from which it may be in the sample.
    due: AtomicU64,
}

impl Hits {
    pub(super) fn of_new_copy(&self, group: &str) -> CopyHits {
        let mut groups = self.0.lock();
        let group = match groups.get(group) {
            Some(known) => known.clone(),
            None => groups.entry(group.to_owned()).or_default().clone(),
        };
        CopyHits { group, due: AtomicU64::new(0) }
    }

    /// The hits since the last call.
    pub(super) fn take(&self) -> Vec<wire::NearHits> {
        let mut reports = Vec::new();
        let mut bytes = 0;
        for (name, group) in &*self.0.lock() {
            let hits = group.count.swap(0, Ordering::Relaxed);
            if hits == 0 {
                continue;
            }
            let mut sample = group.keys.lock();
            group.is_full.store(false, Ordering::Relaxed);
            let mut keys = Vec::new();
            for key in sample.drain(..) {
                if bytes + key.len() <= MAX_KEY_BYTES {
                    bytes += key.len();
                    keys.push(key);
                }
            }
            reports.push(wire::NearHits { group: name.clone(), hits, keys });
        }
        reports
    }
}

impl CopyHits {
    pub(super) fn add(&self, key: &[u8], now: Duration) {
        let group = &self.group;
        group.count.fetch_add(1, Ordering::Relaxed);
        if now.as_secs() < self.due.load(Ordering::Relaxed) || group.is_full.load(Ordering::Relaxed) {
            return;
        }
        self.due.store(now.as_secs() + PAUSE_SECONDS, Ordering::Relaxed);
        let mut sample = group.keys.lock();
        sample.push(Bytes::copy_from_slice(key));
        group.is_full.store(sample.len() >= MAX_KEYS_PER_GROUP, Ordering::Relaxed);
    }
}
