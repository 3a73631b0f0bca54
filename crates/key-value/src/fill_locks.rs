//! The fill locks that a primary has granted: one caller computes a missing value while all others wait.
//!
//! The first value to arrive is stored, even if its lock has expired, unless the key was written since the lock was
//! granted. Such a write also ends the lock, because nobody should wait for a value that will be discarded.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_cluster::rules;
use groupcache_cluster::watch;
use groupcache_store::value::Key;
use tokio::time::Instant;

/// The most keys with a lock on one node.
const MAX_LOCKS: usize = 16_384;

/// What a lock takes apart from its key. Most of that is its channel.
const LOCK_BYTES: usize = 640;

/// The most locks of one key whose values are accepted: the current one, and those that have expired.
const MAX_HOLDERS: usize = 17;

/// The number of early releases that are remembered. The requests that they have overtaken are close behind.
const MAX_EARLY_RELEASES: usize = 256;

#[derive(Default)]
pub(crate) struct FillLocks {
    locks: BTreeMap<Key, FillLock>,
    /// The ids that were released without holding a lock. The release of a canceled call can overtake its request.
    early_releases: VecDeque<u64>,
}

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
    /// There are too many locks, or the caller has gone.
    Refused,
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
    fn holder(&self, id: u64) -> Option<&Holder> {
        self.holders.iter().find(|holder| holder.id == id)
    }

    fn is_held_by(&self, id: u64) -> bool {
        self.holders.back().is_some_and(|holder| holder.id == id && !holder.is_outdated)
    }

    fn is_held(&self, now: Instant) -> bool {
        now < self.until && self.holders.back().is_some_and(|holder| !holder.is_outdated)
    }
}

impl FillLocks {
    /// The memory of the locks. Those that callers have abandoned stay until the table is full.
    pub(crate) fn bytes(&self) -> usize {
        self.locks.keys().map(|key| LOCK_BYTES + key.as_bytes().len()).sum()
    }

    pub(crate) fn acquire(&mut self, key: &Key, id: u64, duration: Duration, now: Instant) -> Acquisition {
        if self.early_releases.contains(&id) {
            return Acquisition::Refused;
        }
        match self.locks.get(key) {
            Some(lock) if lock.is_held_by(id) && now < lock.until => return Acquisition::Granted,
            Some(lock) if rules::must_wait_for_lock(lock.is_held(now)) => {
                return Acquisition::Contended(Contention {
                    state: lock.state.subscribe(),
                    until: lock.until,
                });
            }
            _ => {}
        }
        if self.locks.len() >= MAX_LOCKS {
            self.locks.retain(|_, lock| lock.is_held(now));
            if self.locks.len() >= MAX_LOCKS {
                return Acquisition::Refused;
            }
        }
        let mut holders = self.locks.remove(key).map(|lock| lock.holders).unwrap_or_default();
        holders.push_back(Holder { id, is_outdated: false });
        holders.drain(..holders.len().saturating_sub(MAX_HOLDERS));
        let lock =
            FillLock { until: after(now, duration), holders, state: watch::Sender::new(LockState::Held) };
        self.locks.insert(key.compact(), lock);
        Acquisition::Granted
    }

    /// Returns false if the lock has passed to another caller, or a write has ended it.
    pub(crate) fn extend(&mut self, key: &Key, id: u64, duration: Duration, now: Instant) -> bool {
        let Some(lock) = self.locks.get_mut(key).filter(|lock| lock.is_held_by(id)) else { return false };
        lock.until = after(now, duration);
        // A later holder may have released the lock meanwhile.
        lock.state.send_if_modified(|state| std::mem::replace(state, LockState::Held) != LockState::Held);
        true
    }

    /// Gives a lock up. Returns false if it is unknown.
    pub(crate) fn release(&mut self, key: &Key, id: u64, now: Instant) -> bool {
        let Some(lock) = self.locks.get_mut(key).filter(|lock| lock.holder(id).is_some()) else {
            if self.early_releases.len() == MAX_EARLY_RELEASES {
                self.early_releases.pop_front();
            }
            self.early_releases.push_back(id);
            return false;
        };
        if lock.is_held_by(id) {
            lock.until = now;
            lock.state.send_replace(LockState::Ended);
        }
        self.remove_holder(key, id);
        true
    }

    /// True if [`FillLocks::fill`] would accept a result for this lock.
    pub(crate) fn is_current(&self, key: &Key, id: u64) -> bool {
        self.locks.get(key).and_then(|lock| lock.holder(id)).is_some_and(|holder| !holder.is_outdated)
    }

    /// Takes the result for a lock. If it is current, all locks of the key end, and the waiters see `end`.
    pub(crate) fn fill(&mut self, key: &Key, id: u64, end: LockState) -> FillResult {
        let Some(lock) = self.locks.get(key) else { return FillResult::UnknownLock };
        let Some(holder) = lock.holder(id) else { return FillResult::UnknownLock };
        if holder.is_outdated {
            // Another caller may have acquired the lock since the write.
            self.remove_holder(key, id);
            return FillResult::Outdated;
        }
        lock.state.send_replace(end);
        self.locks.remove(key);
        FillResult::Current
    }

    fn remove_holder(&mut self, key: &Key, id: u64) {
        let Some(lock) = self.locks.get_mut(key) else { return };
        lock.holders.retain(|holder| holder.id != id);
        if lock.holders.is_empty() {
            self.locks.remove(key);
        }
    }

    /// Records a write, which takes precedence over the values that are being computed.
    pub(crate) fn note_write(&mut self, key: &Key) {
        if let Some(lock) = self.locks.get_mut(key) {
            outdate(lock);
        }
    }

    pub(crate) fn note_flush(&mut self) {
        self.locks.values_mut().for_each(outdate);
    }

    pub(crate) fn retain(&mut self, stays: impl Fn(&Key) -> bool) {
        self.locks.retain(|key, _| stays(key));
    }
}

fn outdate(lock: &mut FillLock) {
    for holder in &mut lock.holders {
        holder.is_outdated = true;
    }
    lock.state.send_replace(LockState::Ended);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_its_release_has_overtaken_gets_no_lock() {
        let key = Key::new("k", 1).unwrap();
        let duration = Duration::from_secs(5);
        let now = Instant::now();
        let mut locks = FillLocks::default();
        locks.release(&key, 1, now);
        assert!(matches!(locks.acquire(&key, 1, duration, now), Acquisition::Refused));
        assert!(matches!(locks.acquire(&key, 2, duration, now), Acquisition::Granted));
    }
}
