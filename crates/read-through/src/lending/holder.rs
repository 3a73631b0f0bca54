//! One client's lease, until it is released or forgotten, with the invalidations on their way.

use std::sync::Arc;
use std::task::Waker;

use groupcache_cluster::peer::LeaseSecret;
use groupcache_cluster::simulation::{Rule, is_off};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::lending::budget::Budget;
use crate::lending::directory::HolderId;
use crate::lending::messages::Invalidation;
use crate::lending::queue::{InvalidationQueue, Queued};

#[derive(Debug)]
pub(super) struct Holder {
    pub(super) id: HolderId,
    /// Records whose last loan is below this belong to an earlier holder with the same id.
    pub(super) first_sequence: u64,
    pub(super) secret: LeaseSecret,
    /// Notified after an acknowledgement, and when the lease is ended.
    pub(super) progress: Notify,
    budget: Arc<Budget>,
    state: Mutex<HolderState>,
}

#[derive(Debug)]
struct HolderState {
    /// By this node's clock. The client's own count ends earlier.
    lease_end: Instant,
    /// The groups that it has borrowed from, by the names that it uses.
    groups: Vec<Arc<str>>,
    /// The last attempt to resume, which identifies its current stream; 0 for the first stream.
    attempt: u64,
    stream: StreamState,
    waker: Option<Waker>,
    unsent: InvalidationQueue,
    unacknowledged: InvalidationQueue,
    /// The last invalidation that a write has had to wait for.
    awaited: u64,
    acknowledged: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StreamState {
    Open,
    /// Open, but it has yet to get the invalidations that earlier streams may have lost.
    Resumed,
    ClosedAt(Instant),
    /// The lease is over for good, and another holder may have its id.
    Ended,
}

impl HolderState {
    fn is_on_stream(&self, attempt: u64) -> bool {
        self.attempt == attempt && matches!(self.stream, StreamState::Open | StreamState::Resumed)
    }
}

impl Holder {
    /// A holder whose lease is not granted yet.
    pub(super) fn new(
        id: HolderId,
        first_sequence: u64,
        secret: LeaseSecret,
        now: Instant,
        budget: Arc<Budget>,
    ) -> Self {
        let state = HolderState {
            lease_end: now,
            groups: Vec::new(),
            attempt: 0,
            stream: StreamState::Open,
            waker: None,
            unsent: InvalidationQueue::new(budget.unsent.clone()),
            unacknowledged: InvalidationQueue::new(budget.unacknowledged.clone()),
            awaited: 0,
            acknowledged: 0,
        };
        Holder { id, first_sequence, secret, progress: Notify::new(), budget, state: Mutex::new(state) }
    }

    pub(super) fn lease_end(&self) -> Instant {
        self.state.lock().lease_end
    }

    pub(super) fn extend(&self, lease_end: Instant) {
        let mut state = self.state.lock();
        state.lease_end = state.lease_end.max(lease_end);
    }

    /// True if the stream with this attempt still carries the lease.
    pub(super) fn is_on_stream(&self, attempt: u64) -> bool {
        self.state.lock().is_on_stream(attempt)
    }

    /// Moves the lease to a new stream (N11). Returns false if a later attempt has arrived first (N12).
    pub(super) fn resume(&self, attempt: u64) -> bool {
        let mut state = self.state.lock();
        if attempt <= state.attempt {
            return false;
        }
        state.attempt = attempt;
        state.stream = StreamState::Resumed;
        true
    }

    pub(super) fn close_stream(&self, now: Instant) {
        let mut state = self.state.lock();
        state.stream = StreamState::ClosedAt(now);
        state.waker = None;
    }

    /// Since when it has had no stream.
    pub(super) fn closed_at(&self) -> Option<Instant> {
        if let StreamState::ClosedAt(time) = self.state.lock().stream { Some(time) } else { None }
    }

    /// Records that it borrows from a group. Returns false if that stream may not borrow.
    pub(super) fn join(&self, attempt: u64, group: &str) -> bool {
        let mut state = self.state.lock();
        if !state.is_on_stream(attempt) {
            return false;
        }
        if !state.groups.iter().any(|joined| **joined == *group) {
            state.groups.push(group.into());
        }
        true
    }

    pub(super) fn has_group(&self, mut matches: impl FnMut(&str) -> bool) -> bool {
        self.state.lock().groups.iter().any(|group| matches(group))
    }

    pub(super) fn has_borrowed(&self) -> bool {
        self.has_group(|_| true)
    }

    /// Call it only while the lease is expired, and recall all copies before it is renewed.
    pub(super) fn leave_groups(&self) {
        self.state.lock().groups.clear();
    }

    /// Queues an invalidation.
    pub(super) fn send(&self, invalidation: Invalidation, now: Instant) -> Queued {
        let mut state = self.state.lock();
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
        let mut max_total = self.budget.max_queued_bytes();
        if now < state.lease_end {
            state.awaited = invalidation.sequence;
        } else {
            // The queues of dead clients must not make those of the others overflow.
            max_total /= 2;
        }
        state.unsent.push(invalidation, max_total)
    }

    /// Takes the invalidations to send on a stream, and keeps them until they are acknowledged. The next one wakes
    /// `waker`.
    pub(super) fn take_unsent(&self, attempt: u64, waker: &Waker) -> Vec<Invalidation> {
        let mut state = self.state.lock();
        // An old stream would take invalidations that the next renewal on the new one must not overtake (N11).
        if !state.is_on_stream(attempt) {
            return Vec::new();
        }
        if !state.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            state.waker = Some(waker.clone());
        }
        let mut invalidations = state.unsent.take_all();
        if state.stream == StreamState::Resumed && !is_off(Rule::ReplayOnResume) {
            invalidations.splice(..0, state.unacknowledged.take_all());
        }
        state.stream = StreamState::Open;
        for invalidation in &invalidations {
            state.unacknowledged.push(invalidation.clone(), self.budget.max_queued_bytes());
        }
        invalidations
    }

    /// Records an acknowledgement, and returns the invalidations that it covers.
    pub(super) fn acknowledge(&self, sequence: u64) -> Vec<Invalidation> {
        let mut state = self.state.lock();
        state.acknowledged = state.acknowledged.max(sequence);
        let handled = state.unacknowledged.take_through(sequence);
        drop(state);
        self.progress.notify_waiters();
        handled
    }

    /// Until when it may serve the copies that an invalidation covers; `None` if it has acknowledged that.
    pub(super) fn holds_until(&self, sequence: u64) -> Option<Instant> {
        let state = self.state.lock();
        (state.acknowledged < sequence).then_some(state.lease_end)
    }

    /// True, once, if an expired lease has kept a write waiting.
    pub(super) fn take_timeout(&self) -> bool {
        let mut state = self.state.lock();
        state.acknowledged < std::mem::take(&mut state.awaited)
    }

    /// Ends the lease for good, after the client has stopped serving its copies.
    pub(super) fn end(&self, now: Instant) {
        let mut state = self.state.lock();
        state.lease_end = state.lease_end.min(now);
        state.stream = StreamState::Ended;
        state.unsent.take_all();
        drop(state);
        self.acknowledge(u64::MAX);
    }
}
