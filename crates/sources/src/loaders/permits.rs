//! The permits to send loads: a semaphore whose size adapts, and which serves the load with the most waiters first.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use groupcache_cluster::loader::WaiterCount;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::loaders::limit::{AdaptiveLimit, CallEnd, SentCall};
use crate::loaders::stopwatch::Stopwatch;

/// The permits of one loader and group. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Permits(Arc<Mutex<PermitState>>);

/// Loads wait only while no permit is free.
#[derive(Debug)]
struct PermitState {
    limit: AdaptiveLimit,
    in_flight: usize,
    waiting: BTreeMap<Rank, Waker>,
    arrivals: u64,
    /// The number of lost calls that have left the limit at its minimum.
    collapses: u64,
}

/// The order of waiting loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    waiters: Reverse<usize>,
    /// Loads that were queued with those that time out may be just as slow. At the lowest limit, they would keep all
    /// later ones from showing that the source is healthy.
    collapses_before: Reverse<u64>,
    arrival: u64,
}

impl PermitState {
    /// Hands out the free permits. A load has one as soon as it is no longer in `waiting`.
    fn grant(&mut self) {
        while self.in_flight < self.limit.get()
            && let Some((_, waker)) = self.waiting.pop_first()
        {
            self.in_flight += 1;
            waker.wake();
        }
    }

    fn release(&mut self) {
        self.in_flight -= 1;
        self.grant();
    }
}

impl Permits {
    pub(crate) fn new(limit: AdaptiveLimit) -> Self {
        let state = PermitState { limit, in_flight: 0, waiting: BTreeMap::new(), arrivals: 0, collapses: 0 };
        Permits(Arc::new(Mutex::new(state)))
    }

    pub(crate) fn limit(&self) -> usize {
        self.0.lock().limit.get()
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.0.lock().in_flight
    }

    /// A permit, if one is free. It never overtakes a waiting load.
    pub(crate) fn try_acquire(&self) -> Option<Permit> {
        let mut state = self.0.lock();
        if state.in_flight >= state.limit.get() {
            return None;
        }
        state.in_flight += 1;
        Some(Permit { permits: self.clone(), rank: None })
    }

    /// Waits for a permit. `waiters` is read whenever the task is woken.
    pub(crate) async fn acquire(&self, waiters: WaiterCount<'_>) -> Permit {
        let mut permit = self.enqueue();
        // A refresh has no waiter, and must not starve.
        poll_fn(|context| permit.poll_granted(waiters().max(1), context)).await;
        permit
    }

    fn enqueue(&self) -> Permit {
        let mut state = self.0.lock();
        state.arrivals += 1;
        let rank =
            Rank { waiters: Reverse(1), collapses_before: Reverse(state.collapses), arrival: state.arrivals };
        state.waiting.insert(rank, Waker::noop().clone());
        state.grant();
        Permit { permits: self.clone(), rank: Some(rank) }
    }

    /// Starts to measure a call of the source.
    pub(crate) fn sample<'a>(&'a self, stopwatch: &'a Stopwatch) -> Sample<'a> {
        let mut state = self.0.lock();
        let in_flight = state.in_flight;
        let call = state.limit.start_call(in_flight);
        Sample { permits: self, stopwatch, call, start: Instant::now(), end: CallEnd::Canceled }
    }
}

/// The right to have one load in flight, until it is dropped.
#[derive(Debug)]
pub(crate) struct Permit {
    permits: Permits,
    /// Set while [`Permits::acquire`] waits.
    rank: Option<Rank>,
}

impl Permit {
    fn poll_granted(&mut self, waiters: usize, context: &Context<'_>) -> Poll<()> {
        let mut state = self.permits.0.lock();
        if let Some(rank) = &mut self.rank
            && state.waiting.remove(rank).is_some()
        {
            rank.waiters = Reverse(waiters);
            state.waiting.insert(*rank, context.waker().clone());
            return Poll::Pending;
        }
        self.rank = None;
        Poll::Ready(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = self.permits.0.lock();
        // A load may be canceled after the grant, and before it has seen it.
        let was_waiting = self.rank.is_some_and(|rank| state.waiting.remove(&rank).is_some());
        if !was_waiting {
            state.release();
        }
    }
}

/// A call that adapts the limit when it ends. Dropping it counts as [`CallEnd::Canceled`].
pub(crate) struct Sample<'a> {
    permits: &'a Permits,
    stopwatch: &'a Stopwatch,
    call: SentCall,
    start: Instant,
    end: CallEnd,
}

impl Sample<'_> {
    pub(crate) fn finish(mut self, end: CallEnd) {
        self.end = end;
    }
}

impl Drop for Sample<'_> {
    fn drop(&mut self) {
        let took = self.start.elapsed().saturating_sub(self.stopwatch.waited() + self.stopwatch.delayed());
        let mut state = self.permits.0.lock();
        let in_flight = state.in_flight;
        state.limit.end_call(&self.call, self.end, took, in_flight);
        if self.end == CallEnd::Lost && state.limit.is_lowest() {
            state.collapses += 1;
        }
        state.grant();
    }
}
