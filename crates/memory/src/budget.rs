//! The values of one step of a call, such as requests: their reservations, and the calls that wait for one.
//!
//! `queues` decides who gets memory, and `backlog` who may wait for it. A call may wait for its one reservation to
//! grow, but never for a second one from the same budget.

use std::future::pending;
use std::sync::Arc;

use groupcache_ring::hash::xxh64;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::budget::backing::Backing;
use crate::budget::queues::{Claim, Queues};
use crate::refusals::Refusals;
use crate::retry::retry_until;

pub(crate) mod backing;
mod backlog;
mod queues;
#[cfg(test)]
mod tests;

/// Those who share a queue and its part of the memory: usually the calls of one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupId(pub u64);

impl GroupId {
    /// The id for this name.
    #[must_use]
    pub fn of(name: &str) -> Self {
        GroupId(xxh64(name.as_bytes()))
    }
}

/// Why a call has no reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermitError {
    /// It was rejected without waiting, because it would have missed its deadline.
    Overloaded,
    /// No memory was free before the call's deadline.
    Timeout,
}

/// What happens to a call that will probably miss its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfLate {
    /// It is rejected at once.
    Reject,
    /// It is rejected even if it would be in time, unless its queue is empty: waiting calls take too much memory.
    RejectUnlessFirst,
    /// It waits until its deadline.
    Wait,
}

/// A budget and the calls that wait for it. Cheap to clone; clones share them.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    queues: Mutex<Queues>,
    /// Those of the working memory that it takes from.
    refusals: Option<Refusals>,
    /// Held by the one waiting call that looks for freed memory on behalf of all.
    retrying: tokio::sync::Mutex<()>,
}

/// Memory from a budget, or a place in a queue for it. Either is given up when this is dropped.
#[derive(Debug)]
pub struct Reservation {
    budget: Budget,
    claim: Claim,
}

impl Budget {
    /// A budget with only this much memory of its own.
    #[must_use]
    pub fn fixed(bytes: u64) -> Self {
        Budget::new(Queues::new(bytes, None), None)
    }

    /// A budget that takes from the working memory what it holds beyond its `floor`.
    pub(crate) fn backed(floor: u64, backing: Backing) -> Self {
        let refusals = backing.working().refusals().clone();
        Budget::new(Queues::new(floor, Some(backing)), Some(refusals))
    }

    fn new(queues: Queues, refusals: Option<Refusals>) -> Self {
        Budget(Arc::new(Shared {
            queues: Mutex::new(queues),
            refusals,
            retrying: tokio::sync::Mutex::new(()),
        }))
    }

    /// The size of the values that hold memory.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.0.queues.lock().held
    }

    /// Whether a call is waiting for memory.
    #[must_use]
    pub fn has_waiting(&self) -> bool {
        self.0.queues.lock().waiting > 0
    }

    /// A reservation of no bytes, which can grow.
    #[must_use]
    pub fn empty_reservation(&self, group: GroupId) -> Reservation {
        Reservation { budget: self.clone(), claim: Claim::none(group) }
    }

    /// Reserves memory if that is possible without waiting.
    #[must_use]
    pub fn try_reserve(&self, group: GroupId, bytes: u64) -> Option<Reservation> {
        let mut reservation = self.empty_reservation(group);
        reservation.try_grow(bytes).then_some(reservation)
    }

    /// Reserves memory, however long that takes.
    pub async fn reserve(&self, group: GroupId, bytes: u64) -> Reservation {
        self.empty_reservation(group).grow(bytes).await
    }

    /// Reserves memory, and waits for it at most until the deadline.
    ///
    /// # Errors
    /// See [`PermitError`].
    pub async fn reserve_by(
        &self,
        group: GroupId,
        bytes: u64,
        deadline: Instant,
        if_late: IfLate,
    ) -> Result<Reservation, PermitError> {
        self.empty_reservation(group).grow_by(bytes, deadline, if_late).await
    }

    /// Waits until a queued claim has its memory.
    async fn wait(&self, granted: oneshot::Receiver<()>) {
        let _timer = self.0.refusals.as_ref().map(Refusals::begin_wait);
        tokio::select! {
            biased;
            // The sender is dropped unused only with the reservation.
            _ = granted => {}
            () = self.retry_forever() => {}
        }
    }

    async fn retry_forever(&self) {
        if self.0.refusals.is_none() {
            return pending().await;
        }
        let _turn = self.0.retrying.lock().await;
        // The call that had the turn before may have looked just now.
        let mut is_first = true;
        retry_until(|| {
            if !std::mem::take(&mut is_first) {
                let mut queues = self.0.queues.lock();
                queues.reclaim();
                queues.grant_waiting();
            }
            false
        })
        .await;
    }
}

impl Reservation {
    /// Its size.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.claim.bytes
    }

    /// The budget that it is a part of.
    #[must_use]
    pub fn budget(&self) -> &Budget {
        &self.budget
    }

    /// The group that it counts for.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.claim.group
    }

    /// Grows to `bytes` if the memory is free now. Otherwise it stays as it is.
    #[must_use]
    pub fn try_grow(&mut self, bytes: u64) -> bool {
        bytes <= self.claim.bytes || self.budget.0.queues.lock().try_grow(&mut self.claim, bytes)
    }

    /// Grows to `bytes`, however long that takes.
    pub async fn grow(mut self, bytes: u64) -> Reservation {
        if self.try_grow(bytes) {
            return self;
        }
        let (larger, granted) = self.enqueue(bytes, None);
        self.budget.wait(granted).await;
        larger
    }

    /// Grows to `bytes`, and waits for that at most until the deadline.
    ///
    /// # Errors
    /// See [`PermitError`]. The memory is released then.
    pub async fn grow_by(
        mut self,
        bytes: u64,
        deadline: Instant,
        if_late: IfLate,
    ) -> Result<Reservation, PermitError> {
        if self.try_grow(bytes) {
            return Ok(self);
        }
        if self.claim.bytes == 0 {
            self.budget.0.queues.lock().check_backlog(self.claim.group, bytes, deadline, if_late)?;
        }
        let (larger, granted) = self.enqueue(bytes, Some(deadline));
        timeout_at(deadline, self.budget.wait(granted)).await.map_err(|_| PermitError::Timeout)?;
        Ok(larger)
    }

    /// Releases all but `bytes`.
    pub fn shrink(&mut self, bytes: u64) {
        if bytes < self.claim.bytes {
            self.budget.0.queues.lock().shrink(&mut self.claim, bytes);
        }
    }

    /// Queues a larger reservation to replace this one. Also returns the signal that it has its memory.
    fn enqueue(&self, bytes: u64, deadline: Option<Instant>) -> (Reservation, oneshot::Receiver<()>) {
        let (claim, granted) = self.budget.0.queues.lock().enqueue(self.claim, bytes, deadline);
        (Reservation { budget: self.budget.clone(), claim }, granted)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.claim.bytes > 0 {
            self.budget.0.queues.lock().release(self.claim);
        }
    }
}
