//! What a budget has granted, and who waits for it: one queue for each group and size class.
//!
//! A queue may hold as much as it leaves free, so a flood takes half, and other groups and sizes still find memory.
//! Freed memory goes to the queue that holds the least. One value at a time may overdraw the budget, so that a value of
//! any size is served, and reservations that wait to grow cannot all wait for each other.

use std::collections::BTreeMap;

use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::budget::backing::{Backing, WaitsFor};
use crate::budget::backlog::Backlog;
use crate::budget::{GroupId, IfLate, PermitError};
use crate::holders::{Demand, Holders, RECLAIM_DELAY};

/// The sizes at which the next size class begins.
const SIZE_CLASSES: [u64; 3] = [64 << 10, 512 << 10, 4 << 20];

/// Identifies a claim, and is its place in a queue. The lowest is first.
type Ticket = i64;

/// The memory that one value needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    pub(super) group: GroupId,
    pub(super) bytes: u64,
    /// Negative if it replaces a smaller claim. It then goes first, because its call holds memory while it waits.
    ticket: Ticket,
}

impl Claim {
    /// The claim of a reservation that holds nothing.
    pub(super) fn none(group: GroupId) -> Self {
        Claim { group, bytes: 0, ticket: 0 }
    }

    fn is_growth(self) -> bool {
        self.ticket < 0
    }

    fn queue_id(self) -> QueueId {
        (self.group, SIZE_CLASSES.partition_point(|start| *start <= self.bytes))
    }
}

/// A group and a size class.
type QueueId = (GroupId, usize);

/// How a claim gets its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Grant {
    Free,
    Overdraft,
}

#[derive(Debug)]
struct Waiter {
    claim: Claim,
    since: Instant,
    deadline: Option<Instant>,
    granted: oneshot::Sender<()>,
}

/// The claims of one group and size class. It exists only while there are any.
#[derive(Debug, Default)]
struct Queue {
    id: QueueId,
    /// The size of those that were granted.
    held: u64,
    waiting: BTreeMap<Ticket, Waiter>,
    /// The size of those that wait.
    queued: u64,
    backlog: Option<Backlog>,
    /// The claim for which a holder was last cut off. It goes first, or all before it would cost a holder, too.
    reclaiming: Option<Ticket>,
}

impl Queue {
    fn head(&self) -> Option<&Waiter> {
        let (_, first) = self.waiting.first_key_value()?;
        let reclaiming = self.reclaiming.and_then(|ticket| self.waiting.get(&ticket));
        Some(reclaiming.filter(|_| !first.claim.is_growth()).unwrap_or(first))
    }

    /// Of the claims that may reclaim memory, the one with the earliest deadline.
    fn most_urgent(&self, now: Instant) -> Option<&Waiter> {
        let due = self.waiting.values().filter(|waiter| now >= waiter.since + RECLAIM_DELAY);
        due.min_by_key(|waiter| (waiter.deadline.is_none(), waiter.deadline))
    }
}

#[derive(Debug, Default)]
pub(super) struct Queues {
    floor: u64,
    backing: Option<Backing>,
    queues: Vec<Queue>,
    /// The size of the granted claims.
    pub(super) held: u64,
    /// The one of them that did not fit. It leaves the floor to the others.
    overdraft: Option<Claim>,
    /// The number of waiting claims.
    pub(super) waiting: usize,
    tickets: Ticket,
}

impl Queues {
    pub(super) fn new(floor: u64, backing: Option<Backing>) -> Self {
        Queues { floor, backing, ..Queues::default() }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty() && self.held == 0 && self.overdraft.is_none()
    }

    /// Replaces a granted or empty claim with a larger one, unless that must wait.
    pub(super) fn try_grow(&mut self, claim: &mut Claim, bytes: u64) -> bool {
        let wanted = self.successor(*claim, bytes);
        if !wanted.is_growth() && self.queue(wanted).is_some_and(|queue| !queue.waiting.is_empty()) {
            return false;
        }
        let before = self.give_back(*claim);
        let Some(grant) = self.admit(wanted) else {
            self.take(*claim, before);
            return false;
        };
        self.take(wanted, grant);
        self.count_granted(wanted, None);
        *claim = wanted;
        self.grant_waiting();
        true
    }

    /// Replaces a granted claim with a smaller one.
    pub(super) fn shrink(&mut self, claim: &mut Claim, bytes: u64) {
        let before = self.give_back(*claim);
        claim.bytes = bytes;
        let grant = if self.fits(*claim) { Grant::Free } else { before };
        self.take(*claim, grant);
        self.grant_waiting();
    }

    /// Queues a claim to replace a granted or empty one. Also returns the signal that it has its memory.
    pub(super) fn enqueue(
        &mut self,
        smaller: Claim,
        bytes: u64,
        deadline: Option<Instant>,
    ) -> (Claim, oneshot::Receiver<()>) {
        let claim = self.successor(smaller, bytes);
        let queue = self.queue_or_new(claim);
        if queue.waiting.is_empty() {
            queue.backlog = Some(Backlog::begin(queue.backlog.take(), queue.held.max(bytes), Instant::now()));
        }
        let (granted, receiver) = oneshot::channel();
        queue.waiting.insert(claim.ticket, Waiter { claim, since: Instant::now(), deadline, granted });
        queue.queued += bytes;
        self.waiting += 1;
        // Memory may have been released since the caller tried to get it, under another lock.
        self.grant_waiting();
        (claim, receiver)
    }

    /// Decides whether a claim with this deadline may join its queue.
    pub(super) fn check_backlog(
        &mut self,
        group: GroupId,
        bytes: u64,
        deadline: Instant,
        if_late: IfLate,
    ) -> Result<(), PermitError> {
        let Some(queue) = self.queue_mut(Claim { bytes, ..Claim::none(group) }) else { return Ok(()) };
        // The first claim always waits: that is how clients that stall lose their memory.
        let Some(backlog) = queue.backlog.as_mut().filter(|_| !queue.waiting.is_empty()) else {
            return Ok(());
        };
        let is_admitted = match if_late {
            IfLate::Reject => backlog.admits(queue.queued + bytes, queue.held, Instant::now(), deadline),
            IfLate::RejectUnlessFirst => false,
            IfLate::Wait => true,
        };
        if is_admitted {
            return Ok(());
        }
        // The speed of the queue does not matter to a claim that will take the place of a slow client.
        let room = self.available().saturating_sub(2 * bytes);
        let demand = Demand { bytes, room, since: Instant::now(), deadline: Some(deadline) };
        // While waiting calls take too much memory, none may wait until it is urgent.
        let is_urgent = if_late == IfLate::Reject;
        let may_reclaim = self.holders().is_some_and(|holders| holders.could_reclaim(demand, is_urgent));
        if may_reclaim { Ok(()) } else { Err(PermitError::Overloaded) }
    }

    /// Asks slow clients for the memory that the most urgent claim of each queue needs.
    pub(super) fn reclaim(&mut self) {
        let Some(holders) = self.holders().cloned() else { return };
        let available = self.available();
        let now = Instant::now();
        for queue in &mut self.queues {
            let Some(&Waiter { claim, since, deadline, .. }) = queue.most_urgent(now) else { continue };
            // A queue leaves as much free as it takes.
            let room = available.saturating_sub(queue.queued + claim.bytes);
            if holders.reclaim(Demand { bytes: claim.bytes, room, since, deadline }) {
                queue.reclaiming = Some(claim.ticket);
            }
        }
    }

    /// Gives up a claim's memory or its place in the queue.
    pub(super) fn release(&mut self, claim: Claim) {
        if self.dequeue(claim).is_some() {
            self.remove_empty_queues();
        } else {
            self.give_back(claim);
        }
        self.grant_waiting();
    }

    /// Grants memory to the waiting claims that can have it.
    pub(super) fn grant_waiting(&mut self) {
        while let Some((claim, grant)) = self.next_to_grant()
            && let Some(waiter) = self.dequeue(claim)
        {
            self.take(claim, grant);
            self.count_granted(claim, waiter.deadline);
            // If the receiver is gone, its reservation is about to release the memory.
            let _ = waiter.granted.send(());
        }
    }

    fn next_to_grant(&self) -> Option<(Claim, Grant)> {
        if self.waiting == 0 {
            return None;
        }
        let heads = self.queues.iter().filter_map(Queue::head);
        let admitted = heads.filter_map(|waiter| Some((waiter.claim, self.admit(waiter.claim)?)));
        admitted.min_by_key(|(claim, _)| (self.held_by_queue(*claim), claim.ticket))
    }

    /// How a claim can get its memory now, if it can.
    fn admit(&self, claim: Claim) -> Option<Grant> {
        if self.fits(claim) {
            return Some(Grant::Free);
        }
        // A queue that holds other values moves when they are released, unless their calls are waiting to grow.
        let may_overdraw = claim.is_growth() || self.held_by_queue(claim) == 0;
        (may_overdraw && self.overdraft.is_none()).then_some(Grant::Overdraft)
    }

    fn fits(&self, claim: Claim) -> bool {
        let Some(left) = self.available().checked_sub(claim.bytes) else { return false };
        let held = self.held_by_queue(claim);
        // Nobody can take memory back from a slow source, so even the first claims of many groups must leave some.
        let waits_for_loads = matches!(self.backing, Some(Backing { waits_for: WaitsFor::Loads, .. }));
        (held == 0 && !waits_for_loads) || held + claim.bytes <= left
    }

    fn holders(&self) -> Option<&Holders> {
        match &self.backing.as_ref()?.waits_for {
            WaitsFor::Holders(holders) => Some(holders),
            WaitsFor::Transfer | WaitsFor::Loads => None,
        }
    }

    /// What is free in the floor, and for values in the working memory.
    fn available(&self) -> u64 {
        let in_floor = self.floor.saturating_sub(self.held - self.overdrawn());
        let shared = self.backing.as_ref().map_or(0, |backing| backing.working().free_for_values() as u64);
        in_floor.saturating_add(shared)
    }

    fn overdrawn(&self) -> u64 {
        self.overdraft.map_or(0, |claim| claim.bytes)
    }

    fn successor(&mut self, smaller: Claim, bytes: u64) -> Claim {
        self.tickets += 1;
        let ticket = if smaller.bytes > 0 { -self.tickets } else { self.tickets };
        Claim { group: smaller.group, bytes, ticket }
    }

    fn take(&mut self, claim: Claim, grant: Grant) {
        if claim.bytes == 0 {
            return;
        }
        self.queue_or_new(claim).held += claim.bytes;
        self.held += claim.bytes;
        if grant == Grant::Overdraft {
            self.overdraft = Some(claim);
        }
        self.update_charge();
    }

    /// Returns how the claim had its memory.
    fn give_back(&mut self, claim: Claim) -> Grant {
        if claim.bytes == 0 {
            return Grant::Free;
        }
        self.queue_or_new(claim).held -= claim.bytes;
        self.held -= claim.bytes;
        let overdraft = self.overdraft.take_if(|overdraft| overdraft.ticket == claim.ticket);
        self.update_charge();
        self.remove_empty_queues();
        if overdraft.is_some() { Grant::Overdraft } else { Grant::Free }
    }

    fn update_charge(&mut self) {
        let overdrawn = self.overdrawn();
        if let Some(backing) = &mut self.backing {
            backing.resize((self.held - overdrawn).saturating_sub(self.floor) as usize, overdrawn as usize);
        }
    }

    /// Measures the speed of a claim's queue. The claim has this deadline if it has waited.
    fn count_granted(&mut self, claim: Claim, deadline: Option<Instant>) {
        if let Some(queue) = self.queue_mut(claim)
            && let Some(backlog) = &mut queue.backlog
        {
            backlog.count_granted(claim.bytes, queue.held, deadline);
        }
    }

    /// Removes a claim from its queue, if it is still there.
    fn dequeue(&mut self, claim: Claim) -> Option<Waiter> {
        let queue = self.queue_mut(claim)?;
        let waiter = queue.waiting.remove(&claim.ticket)?;
        queue.queued -= claim.bytes;
        if let Some(backlog) = queue.backlog.as_mut().filter(|_| queue.queued == 0) {
            backlog.end(Instant::now());
        }
        self.waiting -= 1;
        Some(waiter)
    }

    fn held_by_queue(&self, claim: Claim) -> u64 {
        self.queue(claim).map_or(0, |queue| queue.held)
    }

    fn queue(&self, claim: Claim) -> Option<&Queue> {
        let id = claim.queue_id();
        self.queues.iter().find(|queue| queue.id == id)
    }

    fn queue_mut(&mut self, claim: Claim) -> Option<&mut Queue> {
        let id = claim.queue_id();
        self.queues.iter_mut().find(|queue| queue.id == id)
    }

    fn queue_or_new(&mut self, claim: Claim) -> &mut Queue {
        let id = claim.queue_id();
        let at = self.queues.iter().position(|queue| queue.id == id).unwrap_or(self.queues.len());
        if at == self.queues.len() {
            self.queues.push(Queue { id, ..Queue::default() });
        }
        &mut self.queues[at]
    }

    fn remove_empty_queues(&mut self) {
        self.queues.retain(|queue| queue.held > 0 || queue.queued > 0);
    }
}
