//! One lease of one client, from its start to its expiry or release, with the invalidations on their way.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Waker;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::lending::budget::Budget;
use crate::lending::directory::{HolderId, Record};
use crate::lending::messages::Invalidation;

#[derive(Debug)]
pub(super) struct Holder {
    pub(super) id: HolderId,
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
    unsent: Vec<Invalidation>,
    unsent_bytes: usize,
    waker: Option<Waker>,
    last_queued: u64,
    acknowledged: u64,
    /// The records that end with the acknowledgement of a sequence, in that order.
    invalidated: VecDeque<(u64, Record)>,
}

/// How an invalidation was queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Queued {
    Appended,
    /// The queue was too long, and was replaced by a recall of everything.
    Collapsed,
}

impl Holder {
    pub(super) fn new(id: HolderId, lease_end: Instant, budget: Arc<Budget>) -> Self {
        let state = HolderState {
            lease_end,
            groups: Vec::new(),
            unsent: Vec::new(),
            unsent_bytes: 0,
            waker: None,
            last_queued: 0,
            acknowledged: 0,
            invalidated: VecDeque::new(),
        };
        Holder { id, progress: Notify::new(), budget, state: Mutex::new(state) }
    }

    pub(super) fn lease_end(&self) -> Instant {
        self.state.lock().lease_end
    }

    pub(super) fn extend(&self, lease_end: Instant) {
        let mut state = self.state.lock();
        state.lease_end = state.lease_end.max(lease_end);
    }

    /// Records that it borrows from a group. Returns false if the lease is over.
    pub(super) fn join(&self, group: &str, now: Instant) -> bool {
        let mut state = self.state.lock();
        if !state.groups.iter().any(|joined| **joined == *group) {
            state.groups.push(group.into());
        }
        now < state.lease_end
    }

    pub(super) fn has_group(&self, mut matches: impl FnMut(&str) -> bool) -> bool {
        self.state.lock().groups.iter().any(|group| matches(group))
    }

    /// Queues an invalidation, whose acknowledgement ends `records`.
    pub(super) fn send(&self, invalidation: Invalidation, records: &[Record]) -> Queued {
        let mut state = self.state.lock();
        let sequence = invalidation.sequence;
        state.last_queued = sequence;
        state.invalidated.extend(records.iter().map(|record| (sequence, *record)));
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
        let before = state.unsent_bytes;
        state.unsent_bytes += invalidation.bytes();
        if self.budget.grow_queue(before, state.unsent_bytes) {
            state.unsent.push(invalidation);
            return Queued::Appended;
        }
        self.drain(&mut state);
        state.unsent.push(Invalidation::of_everything(sequence));
        Queued::Collapsed
    }

    /// Takes the invalidations to send. The next one wakes `waker`.
    pub(super) fn take_unsent(&self, waker: &Waker) -> Vec<Invalidation> {
        let mut state = self.state.lock();
        if !state.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            state.waker = Some(waker.clone());
        }
        self.drain(&mut state)
    }

    /// Records an acknowledgement, and passes the records that it covers to `forget`.
    pub(super) fn acknowledge(&self, sequence: u64, mut forget: impl FnMut(Record)) {
        let mut state = self.state.lock();
        state.acknowledged = state.acknowledged.max(sequence);
        let covered = state.invalidated.partition_point(|(sent, _)| *sent <= sequence);
        state.invalidated.drain(..covered).for_each(|(_, record)| forget(record));
        if state.invalidated.is_empty() {
            state.invalidated.shrink_to_fit();
        }
        drop(state);
        self.progress.notify_waiters();
    }

    /// Until when it may serve the copies that an invalidation covers; `None` if it has acknowledged that.
    pub(super) fn holds_until(&self, sequence: u64) -> Option<Instant> {
        let state = self.state.lock();
        (state.acknowledged < sequence).then_some(state.lease_end)
    }

    /// True if an invalidation is not acknowledged.
    pub(super) fn is_behind(&self) -> bool {
        let state = self.state.lock();
        state.acknowledged < state.last_queued
    }

    /// Ends the lease, after the client has stopped serving its copies.
    pub(super) fn end(&self, now: Instant) {
        let mut state = self.state.lock();
        state.lease_end = state.lease_end.min(now);
        self.drain(&mut state);
    }

    fn drain(&self, state: &mut HolderState) -> Vec<Invalidation> {
        self.budget.release_queue(std::mem::take(&mut state.unsent_bytes));
        std::mem::take(&mut state.unsent)
    }
}
