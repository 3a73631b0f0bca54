//! The budget of one class of the [memory account](crate::account), and reservations from it.
//!
//! `claim` has the rules for each use of memory, `queues` the order of those who wait, and `backlog` decides who may
//! join a queue. Nobody may wait for a budget while holding a reservation from it, so no cycle of waits can form.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::budget::claim::{Claim, RESERVE_DIVISOR};
use crate::budget::queues::{Position, Queues, Ticket};
use crate::connection_budget::{ConnectionBudget, Purpose};

mod backlog;
mod claim;
mod queues;
#[cfg(test)]
mod tests;

pub use claim::{GroupId, Use};

/// A smaller limit would round the shares of it to nothing.
const MIN_LIMIT: u64 = RESERVE_DIVISOR;

/// Why a call has no reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermitError {
    /// It was rejected without waiting, because its response would not have been sent in time.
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
pub struct Budget(Arc<Mutex<Queues>>);

/// Memory from a budget, or a place in a queue for it. Either is given up when this is dropped.
#[derive(Debug)]
pub struct Reservation {
    budget: Budget,
    claim: Claim,
    /// Its key in the queue, if it had to wait.
    ticket: Option<Ticket>,
}

impl Budget {
    /// A budget of `limit` bytes, all of which are guaranteed.
    #[must_use]
    pub fn new(limit: u64) -> Self {
        let limit = limit.max(MIN_LIMIT);
        Budget(Arc::new(Mutex::new(Queues::new(limit, limit, None))))
    }

    /// A budget of `limit` bytes that borrows what it holds beyond `guaranteed`.
    pub(crate) fn borrowing(limit: u64, guaranteed: u64, lender: &ConnectionBudget) -> Self {
        let borrowed = lender.charge(Purpose::Borrowed);
        Budget(Arc::new(Mutex::new(Queues::new(limit.max(MIN_LIMIT), guaranteed, Some(borrowed)))))
    }

    /// The most that it grants, without its reserve.
    #[must_use]
    pub fn limit(&self) -> u64 {
        self.0.lock().limit
    }

    /// The most that it holds without borrowing, if it serves these uses: its guaranteed part and their reserves.
    pub(crate) fn ceiling(&self, uses: &[Use]) -> u64 {
        let queues = self.0.lock();
        let reserves: u64 = uses.iter().map(|purpose| purpose.reserves()).sum();
        queues.guaranteed + reserves * (queues.limit / RESERVE_DIVISOR)
    }

    /// The size of the values that hold memory.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.0.lock().bytes
    }

    /// Whether a call is waiting for memory.
    #[must_use]
    pub fn has_waiting(&self) -> bool {
        self.0.lock().waiting > 0
    }

    /// A reservation of no bytes, which can [grow](Reservation::try_grow).
    #[must_use]
    pub fn empty_reservation(&self, group: GroupId) -> Reservation {
        self.reservation(Claim::none(group), None)
    }

    /// Reserves memory if that is possible without waiting.
    #[must_use]
    pub fn try_reserve(&self, purpose: Use, group: GroupId, bytes: u64) -> Option<Reservation> {
        let mut queues = self.0.lock();
        let claim = Claim::new(purpose, group, bytes, queues.limit);
        queues.try_take(claim).then(|| self.reservation(claim, None))
    }

    /// Reserves memory, however long that takes.
    pub async fn reserve(&self, purpose: Use, group: GroupId, bytes: u64) -> Reservation {
        let (reservation, granted) = {
            let mut queues = self.0.lock();
            let claim = Claim::new(purpose, group, bytes, queues.limit);
            if queues.try_take(claim) {
                return self.reservation(claim, None);
            }
            let (ticket, granted) = queues.enqueue(claim, None, Position::Last);
            (self.reservation(claim, Some(ticket)), granted)
        };
        // The sender is dropped unused only with the reservation.
        let _ = granted.await;
        reservation
    }

    /// Reserves memory for a response, and waits for it at most until the deadline.
    ///
    /// # Errors
    /// See [`PermitError`].
    pub async fn reserve_response(
        &self,
        group: GroupId,
        bytes: u64,
        deadline: Instant,
        if_late: IfLate,
    ) -> Result<Reservation, PermitError> {
        let (reservation, granted) = {
            let mut queues = self.0.lock();
            let claim = Claim::new(Use::Response, group, bytes, queues.limit);
            if queues.try_take(claim) {
                return Ok(self.reservation(claim, None));
            }
            queues.check_backlog(claim, deadline, if_late)?;
            let (ticket, granted) = queues.enqueue(claim, Some(deadline), Position::Last);
            (self.reservation(claim, Some(ticket)), granted)
        };
        timeout_at(deadline, granted).await.map(|_| reservation).map_err(|_| PermitError::Timeout)
    }

    fn reservation(&self, claim: Claim, ticket: Option<Ticket>) -> Reservation {
        Reservation { budget: self.clone(), claim, ticket }
    }
}

impl Reservation {
    /// Whether it holds no memory.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.claim.cost == 0
    }

    /// The group that it counts for.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.claim.group
    }

    /// Grows to `bytes` if the memory is free now, without regard to those who wait. Otherwise it stays as it is.
    #[must_use]
    pub fn try_grow(&mut self, purpose: Use, bytes: u64) -> bool {
        if bytes <= self.claim.bytes {
            return true;
        }
        let mut queues = self.budget.0.lock();
        let wanted = Claim::new(purpose, self.claim.group, bytes, queues.limit);
        let has_grown = queues.try_replace(self.claim, wanted);
        if has_grown {
            self.claim = wanted;
            self.ticket = None;
        }
        has_grown
    }

    /// Trades this reservation for a larger one. It goes first in its queue: what it has covered is unaccounted while
    /// it waits, so nobody else of its group may start in its place.
    pub async fn enlarge(self, purpose: Use, bytes: u64) -> Reservation {
        let (larger, granted) = {
            let mut queues = self.budget.0.lock();
            let claim = Claim::new(purpose, self.claim.group, bytes, queues.limit);
            let (ticket, granted) = queues.enqueue(claim, None, Position::First);
            (self.budget.reservation(claim, Some(ticket)), granted)
        };
        // Returned before the wait. Otherwise two calls could wait for each other.
        drop(self);
        let _ = granted.await;
        larger
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if !self.is_empty() {
            self.budget.0.lock().release(self.claim, self.ticket);
        }
    }
}
