//! The Gets that wait for a flight.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::Key;
use tokio::time::{Instant, timeout_at};

use crate::cache::tombstones::Checkpoint;
use crate::flight::{Flight, Flights, WaitError};
use groupcache_cluster::trace;

/// A Get that waits for a flight. Dropping it leaves the flight.
pub struct Waiter<T: Clone + Send + Sync + 'static> {
    flights: Arc<Flights<T>>,
    flight: Arc<Flight<T>>,
    /// True if another Get started the flight.
    pub joined: bool,
    /// When the Get joined or started the flight.
    pub(crate) checkpoint: Checkpoint,
}

/// A Get that waits for a flight that is older than itself, so that a purge may lie between the two.
pub(crate) struct LateJoin {
    pub(crate) key: Key,
    pub(crate) flight: Timestamp,
    pub(crate) get: Checkpoint,
}

impl<T: Clone + Send + Sync + 'static> Waiter<T> {
    pub(super) fn new(
        flights: Arc<Flights<T>>,
        flight: Arc<Flight<T>>,
        checkpoint: Checkpoint,
        joined: bool,
    ) -> Self {
        Waiter { flights, flight, joined, checkpoint }
    }

    pub(crate) fn key(&self) -> &Key {
        &self.flight.key
    }

    /// `None` unless the flight started before `get`, the start of the Get.
    pub(crate) fn late_join(&self, get: Checkpoint) -> Option<LateJoin> {
        let flight = self.flight.checkpoint;
        (flight < get.at).then(|| LateJoin { key: self.flight.key.clone(), flight, get })
    }

    /// Tells the flight that its result is of use until `deadline`. The Get that starts a flight calls this before the
    /// flight runs.
    pub fn extend_deadline(&self, deadline: Instant) {
        let nanos = deadline.saturating_duration_since(self.flight.started).as_nanos();
        self.flight.deadline.fetch_max(u64::try_from(nanos).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Waits for the flight's result until `deadline`.
    pub async fn wait(self, deadline: Instant) -> Result<T, WaitError> {
        let result = timeout_at(deadline, self.result()).await.unwrap_or(Err(WaitError::Deadline));
        if self.joined {
            trace::note_joined(self.flight.span.get());
        }
        result
    }

    /// Waits for the flight's result. Call it once.
    pub(super) async fn result(&self) -> Result<T, WaitError> {
        self.flight.ending.wait().await;
        // No Get joins a flight that has ended, and each leaves only after it has read the result.
        let is_last = || self.flight.waiters.load(Ordering::Relaxed) == 1;
        self.flight.ending.result(is_last).ok_or(WaitError::FlightLost)
    }
}

impl<T: Clone + Send + Sync + 'static> Drop for Waiter<T> {
    fn drop(&mut self) {
        let flight = &self.flight;
        if flight.finished.load(Ordering::Relaxed) {
            flight.waiters.fetch_sub(1, Ordering::Relaxed);
            return;
        }
        let mut shard = self.flights.lock(flight.hash);
        let last = flight.waiters.fetch_sub(1, Ordering::Relaxed) == 1;
        if !last || flight.runs_to_end.load(Ordering::Relaxed) || flight.finished.load(Ordering::Relaxed) {
            return;
        }
        flight.stopped.store(true, Ordering::Relaxed);
        // The flight is removed here, under the same lock, and not when its task ends, which may take a moment: no Get
        // may join a flight that is being stopped.
        let removed = flight.remove_from(&mut shard);
        drop(shard);
        drop(removed);
        self.flights.running.fetch_sub(1, Ordering::Relaxed);
        flight.run.wake();
    }
}
