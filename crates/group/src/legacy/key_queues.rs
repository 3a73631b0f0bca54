//! Queues in which the callers of a key wait for each other. They go on in the order of their arrival.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout_at};

/// The queues of the keys that have callers, by their hashes.
#[derive(Default)]
pub(super) struct KeyQueues(parking_lot::Mutex<HashMap<u64, Queue>>);

#[derive(Default)]
struct Queue {
    callers: usize,
    first: Arc<Mutex<()>>,
}

/// A place in a queue. The next caller goes on when this is dropped.
pub(super) struct Place<'a> {
    queues: &'a KeyQueues,
    hash: u64,
    _first: Option<OwnedMutexGuard<()>>,
}

impl KeyQueues {
    /// Waits until all earlier callers of the key have left; `None` at the deadline.
    pub(super) async fn enter(&self, hash: u64, deadline: Instant) -> Option<Place<'_>> {
        let first = {
            let mut queues = self.0.lock();
            let queue = queues.entry(hash).or_default();
            queue.callers += 1;
            Arc::clone(&queue.first)
        };
        // Made before the wait, so that a caller that gives up leaves the queue, too.
        let mut place = Place { queues: self, hash, _first: None };
        place._first = Some(timeout_at(deadline, first.lock_owned()).await.ok()?);
        Some(place)
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if let Entry::Occupied(mut queue) = self.queues.0.lock().entry(self.hash) {
            queue.get_mut().callers -= 1;
            if queue.get().callers == 0 {
                queue.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_callers_of_the_same_key_wait_and_none_leaves_a_queue_behind() {
        let (queues, deadline) = (KeyQueues::default(), Instant::now() + Duration::from_secs(1));
        let first = queues.enter(1, deadline).await;
        assert!(first.is_some() && queues.enter(2, deadline).await.is_some());
        assert!(queues.enter(1, deadline).await.is_none());
        drop(first);
        assert!(queues.0.lock().is_empty());
    }
}
