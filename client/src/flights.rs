//! Singleflight in which callers share only a flight that has not started yet.
//!
//! A running flight may have read its value before a Remove that returned before the caller arrived (C8, K3). So each
//! key has running flights, and at most one pending flight that callers can join.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use ahash::RandomState;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::answer::Lookup;
use crate::error::LookupError;

type FlightResult = Result<Lookup, LookupError>;

/// Clones share the flights.
#[derive(Clone, Debug)]
pub(crate) struct Flights<K>(Arc<Mutex<HashMap<K, KeyFlights, RandomState>>>);

#[derive(Debug, Default)]
struct KeyFlights {
    running: u32,
    pending: Option<PendingFlight>,
}

#[derive(Debug, Default)]
struct PendingFlight {
    waiters: Vec<oneshot::Sender<FlightResult>>,
    /// Signals that a running flight has ended.
    ready: Arc<Notify>,
}

/// A caller's place in a flight.
pub(crate) struct Joined<K: Hash + Eq> {
    /// It is closed if the flight has no result for this caller, which then joins another.
    pub(crate) result: oneshot::Receiver<FlightResult>,
    /// For the first caller, which has to run the flight.
    pub(crate) flight: Option<Flight<K>>,
}

/// A pending or running flight. It ends when it is dropped.
pub(crate) struct Flight<K: Hash + Eq> {
    flights: Flights<K>,
    pub(crate) key: K,
    /// The number of the key's flights that were running when this one was created.
    pub(crate) ahead: u32,
    ready: Arc<Notify>,
    /// `None` until it starts. The first one has created the flight.
    waiters: Option<Vec<oneshot::Sender<FlightResult>>>,
}

impl<K> Default for Flights<K> {
    fn default() -> Self {
        Flights(Arc::default())
    }
}

impl<K: Hash + Eq + Clone> Flights<K> {
    pub(crate) fn join(&self, key: K) -> Joined<K> {
        let (waiter, result) = oneshot::channel();
        let mut all = self.0.lock();
        let of_key = all.entry(key.clone()).or_default();
        let pending = of_key.pending.get_or_insert_default();
        pending.waiters.push(waiter);
        if pending.waiters.len() > 1 {
            return Joined { result, flight: None };
        }
        let ready = pending.ready.clone();
        let flight = Flight { flights: self.clone(), key, ahead: of_key.running, ready, waiters: None };
        Joined { result, flight: Some(flight) }
    }
}

impl<K: Hash + Eq> Flight<K> {
    /// Waits until one of the flights ahead has ended, if there are any.
    pub(crate) async fn wait_until_ready(&self) {
        if self.ahead > 0 {
            self.ready.notified().await;
        }
    }

    /// From now on, callers join a later flight.
    pub(crate) fn start(&mut self) {
        if let Some(of_key) = self.flights.0.lock().get_mut(&self.key) {
            of_key.running += 1;
            self.waiters = of_key.pending.take().map(|pending| pending.waiters);
        }
    }

    /// Returns when all callers of the running flight have left.
    pub(crate) async fn abandoned(&mut self) {
        for waiter in self.waiters.iter_mut().flatten() {
            waiter.closed().await;
        }
    }

    /// Keeps the result from all callers but the first, because it is due to that one's getter or deadline.
    pub(crate) fn unshare(&mut self) {
        if let Some(waiters) = &mut self.waiters {
            waiters.truncate(1);
        }
    }

    pub(crate) fn finish(mut self, result: &FlightResult) {
        let Some(waiters) = &mut self.waiters else { return };
        for waiter in waiters.drain(..) {
            // Sending fails if the caller has left.
            let _ = waiter.send(result.clone());
        }
    }
}

impl<K: Hash + Eq> Drop for Flight<K> {
    fn drop(&mut self) {
        let mut all = self.flights.0.lock();
        let Some(of_key) = all.get_mut(&self.key) else { return };
        if self.waiters.is_some() {
            of_key.running -= 1;
        } else {
            of_key.pending = None;
        }
        if let Some(pending) = &of_key.pending {
            pending.ready.notify_one();
        } else if of_key.running == 0 {
            all.remove(&self.key);
        }
    }
}
