//! What a budget has granted, and who waits for it: one queue for each group and kind of claim.
//!
//! Free memory goes to the group that holds the least, and within it to the kind that holds the least.

use std::collections::BTreeMap;

use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::budget::backlog::Backlog;
use crate::budget::claim::{Claim, GroupId, Held, Kind};
use crate::budget::{IfLate, PermitError};
use crate::byte_counter::CountedBytes;
use crate::connection_budget::Charge;

/// A place in a queue. The lowest is first.
pub(super) type Ticket = i64;

/// Where a claim joins its queue.
#[derive(Clone, Copy, Debug)]
pub(super) enum Position {
    First,
    Last,
}

#[derive(Debug)]
struct Waiter {
    claim: Claim,
    deadline: Option<Instant>,
    granted: oneshot::Sender<()>,
}

/// The claims of one group and kind. It exists only while there are any.
#[derive(Debug)]
struct Queue {
    group: GroupId,
    kind: Kind,
    /// The cost of those that were granted.
    held: u64,
    waiting: BTreeMap<Ticket, Waiter>,
    /// The cost of those that wait.
    queued: u64,
    backlog: Option<Backlog>,
}

#[derive(Debug, Default)]
pub(super) struct Queues {
    pub(super) limit: u64,
    /// What is held beyond this must be borrowed.
    pub(super) guaranteed: u64,
    borrowed: Option<Charge>,
    queues: Vec<Queue>,
    /// The size of the granted claims, and their cost.
    pub(super) bytes: u64,
    held: CountedBytes,
    /// The number of waiting claims.
    pub(super) waiting: usize,
    tickets: Ticket,
}

impl Queues {
    pub(super) fn new(limit: u64, guaranteed: u64, borrowed: Option<Charge>) -> Self {
        Queues { limit, guaranteed, borrowed, ..Queues::default() }
    }

    pub(super) fn held(&self) -> u64 {
        self.held.bytes() as u64
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty() && self.held() == 0
    }

    /// Takes memory for a new claim, unless it must wait.
    pub(super) fn try_take(&mut self, claim: Claim) -> bool {
        let may_take = if self.waiting == 0 {
            self.admits(claim)
        } else if self.find(claim).is_some_and(|at| !self.queues[at].waiting.is_empty()) {
            false
        } else if self.has_turn(claim) {
            self.admits(claim)
        } else {
            self.fits_reserve(claim)
        };
        if may_take {
            self.take(claim, None);
        }
        self.return_unused();
        may_take
    }

    /// Replaces a granted claim with a larger one if that fits now. It overtakes those that wait.
    pub(super) fn try_replace(&mut self, granted: Claim, wanted: Claim) -> bool {
        self.give_back(granted);
        let fits = self.admits(wanted);
        self.take(if fits { wanted } else { granted }, None);
        self.return_unused();
        fits
    }

    /// Adds a claim to its queue. Returns its ticket, and the signal that it has its memory.
    pub(super) fn enqueue(
        &mut self,
        claim: Claim,
        deadline: Option<Instant>,
        position: Position,
    ) -> (Ticket, oneshot::Receiver<()>) {
        self.tickets += 1;
        let ticket = match position {
            Position::First => -self.tickets,
            Position::Last => self.tickets,
        };
        let at = self.find_or_add(claim);
        let queue = &mut self.queues[at];
        if queue.waiting.is_empty() {
            queue.backlog = Some(Backlog::begin(queue.backlog.take(), self.limit, Instant::now()));
        }
        let (sender, receiver) = oneshot::channel();
        queue.waiting.insert(ticket, Waiter { claim, deadline, granted: sender });
        queue.queued += claim.cost;
        self.waiting += 1;
        (ticket, receiver)
    }

    /// Decides whether a claim with this deadline may join its queue.
    pub(super) fn check_backlog(
        &mut self,
        claim: Claim,
        deadline: Instant,
        if_late: IfLate,
    ) -> Result<(), PermitError> {
        let Some(at) = self.find(claim) else { return Ok(()) };
        let queue = &mut self.queues[at];
        // The first claim always waits: that is how clients that do not read lose their memory.
        let Some(backlog) = queue.backlog.as_mut().filter(|_| !queue.waiting.is_empty()) else {
            return Ok(());
        };
        let is_admitted = match if_late {
            IfLate::Reject => backlog.admits(queue.queued + claim.cost, queue.held, Instant::now(), deadline),
            IfLate::RejectUnlessFirst => false,
            IfLate::Wait => true,
        };
        if is_admitted { Ok(()) } else { Err(PermitError::Overloaded) }
    }

    /// Gives up a claim's memory or its place in the queue.
    pub(super) fn release(&mut self, claim: Claim, ticket: Option<Ticket>) {
        let Some(at) = self.find(claim) else { return };
        if ticket.and_then(|ticket| self.dequeue(at, ticket)).is_some() {
            self.remove_if_empty(at);
        } else {
            self.give_back(claim);
        }
        while self.waiting > 0 && self.grant_next().is_some() {}
        self.return_unused();
    }

    fn find(&self, claim: Claim) -> Option<usize> {
        self.queues.iter().position(|queue| (queue.group, queue.kind) == (claim.group, claim.kind))
    }

    fn find_or_add(&mut self, claim: Claim) -> usize {
        self.find(claim).unwrap_or_else(|| {
            let Claim { group, kind, .. } = claim;
            self.queues.push(Queue {
                group,
                kind,
                held: 0,
                waiting: BTreeMap::new(),
                queued: 0,
                backlog: None,
            });
            self.queues.len() - 1
        })
    }

    fn remove_if_empty(&mut self, at: usize) {
        if self.queues[at].held == 0 && self.queues[at].queued == 0 {
            self.queues.swap_remove(at);
        }
    }

    fn capacity(&self) -> u64 {
        self.guaranteed + self.borrowed.as_ref().map_or(0, |borrowed| borrowed.bytes() as u64)
    }

    fn held_beside(&self, claim: Claim) -> Held {
        let mut held = Held {
            limit: self.limit,
            capacity: self.capacity(),
            by_all: self.held(),
            by_group: 0,
            by_kind: 0,
        };
        for queue in &self.queues {
            if queue.group == claim.group {
                held.by_group += queue.held;
            }
            if queue.kind == claim.kind {
                held.by_kind += queue.held;
            }
        }
        held
    }

    fn is_within_share(&self, claim: Claim) -> bool {
        claim.is_within_share(self.held_beside(claim))
    }

    fn fits_reserve(&self, claim: Claim) -> bool {
        claim.fits_reserve(self.held_beside(claim))
    }

    fn admits(&mut self, claim: Claim) -> bool {
        self.is_within_share(claim) && (self.make_room(claim) || self.fits_reserve(claim))
    }

    /// Borrows what a claim needs, up to the limit. Returns whether it fits then.
    fn make_room(&mut self, claim: Claim) -> bool {
        let wanted = self.held() + claim.cost;
        let missing = wanted.min(self.limit).saturating_sub(self.guaranteed) as usize;
        if let Some(borrowed) = &mut self.borrowed
            && missing > borrowed.bytes()
        {
            let _ = borrowed.try_resize(missing);
        }
        // One value always fits, or other classes could starve a value that is larger than the guaranteed part.
        wanted <= self.capacity() || (self.held() == 0 && self.guaranteed > 0)
    }

    fn return_unused(&mut self) {
        let held = self.held();
        if let Some(borrowed) = &mut self.borrowed {
            let used = held.saturating_sub(self.guaranteed) as usize;
            borrowed.resize(used.min(borrowed.bytes()));
        }
    }

    /// The order in which claims take turns: the lowest first.
    fn rank(&self, claim: Claim, ticket: Ticket) -> (u64, u64, Ticket) {
        let by_queue = self.find(claim).map_or(0, |at| self.queues[at].held);
        (self.held_beside(claim).by_group, by_queue, ticket)
    }

    /// The waiting claim whose turn it is, among those that `filter` accepts.
    fn first(&self, filter: impl Fn(&Self, Claim) -> bool) -> Option<(Claim, Ticket)> {
        let heads = self.queues.iter().filter_map(|queue| queue.waiting.first_key_value());
        let heads = heads.map(|(ticket, waiter)| (waiter.claim, *ticket));
        heads
            .filter(|(claim, _)| filter(self, *claim))
            .min_by_key(|&(claim, ticket)| self.rank(claim, ticket))
    }

    fn has_turn(&self, claim: Claim) -> bool {
        match self.first(Self::is_within_share) {
            Some((first, ticket)) => self.rank(claim, Ticket::MAX) < self.rank(first, ticket),
            None => true,
        }
    }

    /// Takes memory for a claim, which has this deadline if it has waited.
    fn take(&mut self, claim: Claim, deadline: Option<Instant>) {
        if claim.cost == 0 {
            return;
        }
        let at = self.find_or_add(claim);
        let queue = &mut self.queues[at];
        queue.held += claim.cost;
        if let Some(backlog) = &mut queue.backlog {
            backlog.count_granted(claim.cost, queue.held, deadline);
        }
        self.bytes += claim.bytes;
        self.held.resize(self.held.bytes() + claim.cost as usize);
    }

    fn give_back(&mut self, claim: Claim) {
        let Some(at) = self.find(claim) else { return };
        self.queues[at].held -= claim.cost;
        self.bytes -= claim.bytes;
        self.held.resize(self.held.bytes() - claim.cost as usize);
        self.remove_if_empty(at);
    }

    /// Removes a claim from its queue, if it is still there.
    fn dequeue(&mut self, at: usize, ticket: Ticket) -> Option<Waiter> {
        let queue = &mut self.queues[at];
        let waiter = queue.waiting.remove(&ticket)?;
        queue.queued -= waiter.claim.cost;
        if let Some(backlog) = queue.backlog.as_mut().filter(|_| queue.queued == 0) {
            backlog.end(Instant::now());
        }
        self.waiting -= 1;
        Some(waiter)
    }

    /// Grants memory to one waiting claim, if any can have it.
    ///
    /// Memory that becomes free to borrow wakes nobody. It need not: a claim waits only while another holds memory of
    /// this budget, and tries again when that is released.
    fn grant_next(&mut self) -> Option<()> {
        // If the first does not fit, others do not overtake it, because it could then wait forever.
        let (claim, ticket) = match self.first(Self::is_within_share) {
            Some((claim, ticket)) if self.make_room(claim) => (claim, ticket),
            _ => self.first(Self::fits_reserve)?,
        };
        let waiter = self.dequeue(self.find(claim)?, ticket)?;
        self.take(claim, waiter.deadline);
        // If the receiver is gone, its reservation is about to release the memory.
        let _ = waiter.granted.send(());
        Some(())
    }
}
