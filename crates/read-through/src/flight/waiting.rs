//! The Gets that wait for a flight.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::time::{Instant, timeout_at};

use crate::flight::{Flight, Flights, WaitError};
use groupcache_cluster::simulation::watch;
use groupcache_cluster::trace;

/// A Get that waits for a flight. Dropping it leaves the flight.
pub struct Waiter<T: Clone + Send + Sync + 'static> {
    flights: Arc<Flights<T>>,
    flight: Arc<Flight<T>>,
    pub(super) result: watch::Receiver<Option<T>>,
    /// True if another Get started the flight.
    pub joined: bool,
}

impl<T: Clone + Send + Sync + 'static> Waiter<T> {
    pub(super) fn new(flights: Arc<Flights<T>>, flight: Arc<Flight<T>>, joined: bool) -> Self {
        let result = flight.result.clone();
        Waiter { flights, flight, result, joined }
    }

    /// Tells the flight that its result is of use until `deadline`. The Get that starts a flight calls this before the
    /// flight runs.
    pub fn extend_deadline(&self, deadline: Instant) {
        let nanos = deadline.saturating_duration_since(self.flight.started).as_nanos();
        self.flight.deadline.fetch_max(u64::try_from(nanos).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Waits for the flight's result until `deadline`.
    pub async fn wait(mut self, deadline: Instant) -> Result<T, WaitError> {
        let result = match timeout_at(deadline, self.result.wait_for(Option::is_some)).await {
            Err(_) => Err(WaitError::Deadline),
            Ok(Err(_)) => Err(WaitError::FlightLost),
            Ok(Ok(result)) => result.clone().ok_or(WaitError::FlightLost),
        };
        if self.joined {
            trace::note_joined(self.flight.span.get());
        }
        result
    }
}

impl<T: Clone + Send + Sync + 'static> Drop for Waiter<T> {
    fn drop(&mut self) {
        let mut shard = self.flights.lock(&self.flight);
        let flight = &self.flight;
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
