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
    /// The current holder is the last.
    holders: VecDeque<Holder>,
    state: watch::Sender<LockState>,
}

struct Holder {
    id: u64,
    /// True if the key was written since this lock was granted.
    is_outdated: bool,
}

/// What the callers that wait for a lock see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LockState {
    Held,
    /// They ask again, and get the value or the lock.
    Ended,
    /// The holder has found that the source has no such key.
    KeyMissing,
}

pub(crate) enum Acquisition {
    Granted,
    Contended(Contention),
    TooManyLocks,
}

/// A lock that another caller holds.
pub(crate) struct Contention {
    pub(crate) state: watch::Receiver<LockState>,
    /// When it expires, unless it is extended.
    pub(crate) until: Instant,
}

/// Whether the result that a holder has computed may be stored.
pub(crate) enum FillResult {
    Current,
    /// A write has come in between, and the result may be older than that.
    Outdated,
    UnknownLock,
}

impl FillLock {
    fn is_held_by(&self, id: u64) -> bool {
        self.holders.back().is_some_and(|holder| holder.id == id)
    }
}

impl FillLocks {
    pub(crate) fn acquire(&mut self, key: &Key, id: u64, duration: Duration, now: Instant) -> Acquisition {
        match self.0.get(key) {
            Some(lock) if lock.is_held_by(id) && now < lock.until => return Acquisition::Granted,
            Some(lock) if rules::must_wait_for_lock(now < lock.until) => {
                return Acquisition::Contended(Contention {
                    state: lock.state.subscribe(),
                    until: lock.until,
                });
            }
            _ => {}
        }
        if self.0.len() >= MAX_LOCKS {
            self.0.retain(|_, lock| now < lock.until);
            if self.0.len() >= MAX_LOCKS {
                return Acquisition::TooManyLocks;
            }
        }
        let mut holders = self.0.remove(key).map(|lock| lock.holders).unwrap_or_default();
        holders.push_back(Holder { id, is_outdated: false });
        holders.drain(..holders.len().saturating_sub(MAX_HOLDERS));
        let lock =
            FillLock { until: after(now, duration), holders, state: watch::Sender::new(LockState::Held) };
        self.0.insert(key.compact(), lock);
        Acquisition::Granted
    }

    /// Returns false if the lock has passed to another caller.
    pub(crate) fn extend(&mut self, key: &Key, id: u64, duration: Duration, now: Instant) -> bool {
        let Some(lock) = self.0.get_mut(key).filter(|lock| lock.is_held_by(id)) else { return false };
        lock.until = after(now, duration);
        // A later holder may have released the lock meanwhile.
        lock.state.send_if_modified(|state| std::mem::replace(state, LockState::Held) != LockState::Held);
        true
    }

    /// Gives a lock up. Returns false if it is unknown.
    pub(crate) fn release(&mut self, key: &Key, id: u64, now: Instant) -> bool {
        let Some(lock) = self.0.get_mut(key) else { return false };
        if lock.is_held_by(id) {
            lock.until = now;
            lock.state.send_replace(LockState::Ended);
        }
        let before = lock.holders.len();
        lock.holders.retain(|holder| holder.id != id);
        let is_known = lock.holders.len() < before;
        if lock.holders.is_empty() {
            self.0.remove(key);
        }
        is_known
    }

    /// Ends all locks of the key because the result for one has arrived. If it is current, the waiters see `end`.
    pub(crate) fn fill(&mut self, key: &Key, id: u64, end: LockState) -> FillResult {
        let Some(lock) = self.0.get(key) else { return FillResult::UnknownLock };
        let Some(holder) = lock.holders.iter().find(|holder| holder.id == id) else {
            return FillResult::UnknownLock;
        };
        let result = if holder.is_outdated {
            lock.state.send_replace(LockState::Ended);
            FillResult::Outdated
        } else {
            lock.state.send_replace(end);
            FillResult::Current
        };
        self.0.remove(key);
        result
    }

    /// Records a write, which takes precedence over the values that are being computed.
    pub(crate) fn note_write(&mut self, key: &Key) {
        if let Some(lock) = self.0.get_mut(key) {
            outdate(lock);
        }
    }

    pub(crate) fn note_flush(&mut self) {
        self.0.values_mut().for_each(outdate);
    }

    pub(crate) fn retain(&mut self, stays: impl Fn(&Key) -> bool) {
        self.0.retain(|key, _| stays(key));
    }
}

fn outdate(lock: &mut FillLock) {
    for holder in &mut lock.holders {
        holder.is_outdated = true;
    }
}
