//! The fill locks that a primary has granted: one caller computes a missing value while all others wait.
//!
//! The first value to arrive is stored, even if its lock has expired, unless the key was written since the lock was
//! granted.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_cluster::rules;
use groupcache_cluster::simulation::watch;
use groupcache_store::value::Key;
use tokio::time::Instant;

/// The most keys with a lock on one node.
const MAX_LOCKS: usize = 16_384;

/// The most locks of one key whose values are accepted: the current one, and those that have expired.
const MAX_HOLDERS: usize = 17;

#[derive(Default)]
pub(crate) struct FillLocks(BTreeMap<Key, FillLock>);

struct FillLock {
    until: Instant,
    /// The ids of the locks, the current one last. With each: true if the key was written since.
    holders: VecDeque<(u64, bool)>,
    /// Set when the lock ends: true if the source has no such key.
    end: watch::Sender<Option<bool>>,
}

pub(crate) enum Grant {
    Granted,
    /// Another caller holds the lock until this time, unless it ends earlier.
    Held(watch::Receiver<Option<bool>>, Instant),
    TooMany,
}

impl FillLock {
    fn is_held_by(&self, id: u64) -> bool {
        self.holders.back().is_some_and(|(holder, _)| *holder == id)
    }
}

impl FillLocks {
    pub(crate) fn acquire(&mut self, key: &Key, id: u64, duration: Duration, now: Instant) -> Grant {
        match self.0.get(key) {
            Some(lock) if lock.is_held_by(id) && now < lock.until => return Grant::Granted,
            Some(lock) if rules::must_wait_for_lock(now < lock.until) => {
                return Grant::Held(lock.end.subscribe(), lock.until);
            }
            _ => {}
        }
        if self.0.len() >= MAX_LOCKS {
            self.0.retain(|_, lock| now < lock.until);
            if self.0.len() >= MAX_LOCKS {
                return Grant::TooMany;
            }
        }
        let mut holders = self.0.remove(key).map(|lock| lock.holders).unwrap_or_default();
        holders.push_back((id, false));
        holders.drain(..holders.len().saturating_sub(MAX_HOLDERS));
        let lock = FillLock { until: after(now, duration), holders, end: watch::Sender::new(None) };
        self.0.insert(key.compact(), lock);
        Grant::Granted
    }

    /// Returns false if the lock has passed to another caller.
    pub(crate) fn extend(&mut self, key: &Key, id: u64, duration: Duration, now: Instant) -> bool {
        let lock = self.0.get_mut(key).filter(|lock| lock.is_held_by(id));
        let extend = |lock: &mut FillLock| {
            lock.until = after(now, duration);
            // A later holder may have released the lock meanwhile.
            lock.end.send_if_modified(|end| end.take().is_some());
        };
        lock.map(extend).is_some()
    }

    /// Gives a lock up. Returns false if it is unknown.
    pub(crate) fn release(&mut self, key: &Key, id: u64, now: Instant) -> bool {
        let Some(lock) = self.0.get_mut(key) else { return false };
        if lock.is_held_by(id) {
            lock.until = now;
            lock.end.send_replace(Some(false));
        }
        let before = lock.holders.len();
        lock.holders.retain(|(holder, _)| *holder != id);
        let is_known = lock.holders.len() < before;
        if lock.holders.is_empty() {
            self.0.remove(key);
        }
        is_known
    }

    /// Ends all locks of the key because the result for one has arrived. Returns whether that result is still current;
    /// `None` if its lock is unknown.
    pub(crate) fn fill(&mut self, key: &Key, id: u64, is_missing: bool) -> Option<bool> {
        let (_, is_outdated) = *self.0.get(key)?.holders.iter().find(|(holder, _)| *holder == id)?;
        self.0.remove(key)?.end.send_replace(Some(is_missing && !is_outdated));
        Some(!is_outdated)
    }

    /// Records a write, which takes precedence over the values that are being computed.
    pub(crate) fn note_write(&mut self, key: &Key) {
        self.0.get_mut(key).into_iter().for_each(outdate);
    }

    pub(crate) fn note_flush(&mut self) {
        self.0.values_mut().for_each(outdate);
    }

    pub(crate) fn retain(&mut self, stays: impl Fn(&Key) -> bool) {
        self.0.retain(|key, _| stays(key));
    }
}

fn outdate(lock: &mut FillLock) {
    lock.holders.iter_mut().for_each(|(_, is_outdated)| *is_outdated = true);
}
