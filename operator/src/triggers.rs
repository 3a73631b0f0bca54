//! The queue of clusters to reconcile because a node has reported a change.
//!
//! The controller debounces triggers, so nodes that report changes continuously would starve the reconcile. This queue
//! therefore yields each cluster at most once per interval, which is longer than the debounce time.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::names::Key;

/// The minimum interval between two triggers for a cluster. It is longer than [`crate::operator::DEBOUNCE`].
pub const MIN_GAP: Duration = Duration::from_millis(300);

/// The waiting clusters. Cheap to clone; clones share the queue.
#[derive(Clone, Debug, Default)]
pub struct TriggerQueue {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    /// Locked for single statements, never while waiting.
    state: Mutex<QueueState>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct QueueState {
    waiting: HashSet<Key>,
    /// The recently returned clusters, and when each may be returned again.
    blocked_until: HashMap<Key, Instant>,
}

impl TriggerQueue {
    /// An empty queue.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a cluster. It is kept while no task reads the queue.
    pub fn trigger(&self, key: &Key) {
        self.shared.state.lock().waiting.insert(key.clone());
        self.shared.changed.notify_one();
    }

    /// The next cluster. Only one task may read the queue; dropping the future is safe.
    pub async fn next(&self) -> Key {
        loop {
            let soonest = match self.shared.state.lock().take(Instant::now()) {
                Ok(key) => return key,
                Err(soonest) => soonest,
            };
            let changed = self.shared.changed.notified();
            match soonest {
                None => changed.await,
                Some(soonest) => tokio::select! {
                    () = changed => {}
                    () = sleep_until(soonest) => {}
                },
            }
        }
    }
}

impl QueueState {
    /// Takes a cluster that is due. Otherwise returns when the next one will be, if any is queued.
    fn take(&mut self, now: Instant) -> Result<Key, Option<Instant>> {
        self.blocked_until.retain(|_, until| *until > now);
        let ready = self.waiting.iter().find(|key| !self.blocked_until.contains_key(*key)).cloned();
        let Some(key) = ready else {
            return Err(self.waiting.iter().filter_map(|key| self.blocked_until.get(key)).min().copied());
        };
        self.waiting.remove(&key);
        self.blocked_until.insert(key.clone(), now + MIN_GAP);
        Ok(key)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn repeated_triggers_of_a_cluster_are_one_entry_and_do_not_delay_others() {
        let triggers = TriggerQueue::new();
        let a = Key::new("a");
        let b = Key::new("b");
        (0..5000).for_each(|_| triggers.trigger(&a));
        triggers.trigger(&b);
        let began = Instant::now();
        let mut first = [triggers.next().await, triggers.next().await];
        first.sort_by(|x, y| x.name.cmp(&y.name));
        assert_eq!((first, began.elapsed()), ([a, b], Duration::ZERO));
        assert!(timeout(MIN_GAP * 10, triggers.next()).await.is_err(), "nothing is left");
    }

    #[tokio::test(start_paused = true)]
    async fn a_cluster_is_returned_again_only_after_the_gap() {
        assert!(MIN_GAP > crate::operator::DEBOUNCE);
        let triggers = TriggerQueue::new();
        let key = Key::new("a");
        let began = Instant::now();
        for round in 0..4 {
            triggers.trigger(&key);
            assert_eq!(triggers.next().await, key);
            assert_eq!(began.elapsed(), MIN_GAP * round);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_trigger_is_returned_immediately_to_a_waiting_reader() {
        let triggers = TriggerQueue::new();
        let key = Key::new("a");
        let (returned, ()) =
            tokio::join!(timeout(MIN_GAP, triggers.next()), async { triggers.trigger(&key) });
        assert_eq!(returned, Ok(key));
    }
}
