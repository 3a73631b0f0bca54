//! Divides a memory budget among responses: fairly between groups, small responses first, and with early rejection.
//!
//! Responses wait in one queue per group and size class. Free memory goes to the group that holds the least, and within
//! it to the class that holds the least. Memory cannot be taken back from a response that is being sent, so two rules
//! keep some of it available: the largest responses are sent one at a time and count as half of the budget, and small
//! responses may exceed the budget by an eighth. `backlog` decides which responses may join a queue.

use std::collections::BTreeMap;
use std::sync::Arc;

use groupcache_ring::hash::xxh64;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::outgoing::scheduler::backlog::Backlog;

mod backlog;
#[cfg(test)]
mod tests;

/// The upper bounds of the two lower size classes.
pub(super) const SMALL_CLASS_BYTES: u64 = 64 << 10;
const MEDIUM_CLASS_BYTES: u64 = 512 << 10;

/// Small responses may use 1/8 of the budget even if larger ones hold all of it.
const RESERVE_DIVISOR: u64 = 8;

/// A group, as the budgets know it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct GroupId(u64);

impl GroupId {
    pub(super) fn of(name: &str) -> Self {
        GroupId(xxh64(name.as_bytes()))
    }
}

/// Why a response has no permit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermitError {
    /// It was rejected without waiting, because it would not have been sent in time.
    Overloaded,
    /// No permit was free before the call's deadline.
    Timeout,
}

/// What happens to a response that will probably miss its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IfLate {
    Reject,
    /// It is rejected even if it would be in time, unless its queue is empty: waiting calls take too much memory.
    RejectUnlessFirst,
    Wait,
}

/// A budget and the responses that wait for it. Cheap to clone; clones share them.
#[derive(Clone, Debug)]
pub(super) struct Scheduler(Arc<Mutex<State>>);

/// Memory from the budget, or a place in a queue for it. Either is given up when this is dropped.
#[derive(Debug)]
pub(super) struct Grant {
    scheduler: Scheduler,
    demand: Demand,
    /// Its key in the queue, if it had to wait.
    ticket: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Small,
    Medium,
    Large,
    /// More than half of the budget.
    Oversized,
}

/// The memory that one response needs.
#[derive(Clone, Copy, Debug)]
struct Demand {
    group: GroupId,
    class: Class,
    bytes: u64,
    /// The bytes that count against the budget.
    cost: u64,
}

#[derive(Debug)]
struct Waiter {
    demand: Demand,
    deadline: Instant,
    granted: oneshot::Sender<()>,
}

/// The responses of one group and size class. It exists only while there are any.
#[derive(Debug)]
struct Queue {
    group: GroupId,
    class: Class,
    /// The cost of the responses that are being sent.
    held: u64,
    /// By ticket, so the oldest is first.
    waiting: BTreeMap<u64, Waiter>,
    /// The cost of the waiting responses.
    queued: u64,
    backlog: Option<Backlog>,
}

#[derive(Debug, Default)]
struct State {
    limit: u64,
    queues: Vec<Queue>,
    /// The size of the responses that are being sent, their cost, and the cost of the small ones.
    bytes: u64,
    held: u64,
    held_small: u64,
    holds_oversized: bool,
    /// The number of waiting responses.
    waiting: usize,
    next_ticket: u64,
}

impl Scheduler {
    /// A budget of `limit` bytes.
    pub(super) fn new(limit: u64) -> Self {
        Scheduler(Arc::new(Mutex::new(State { limit: limit.max(2), ..State::default() })))
    }

    /// The size of the responses that hold memory.
    pub(super) fn taken(&self) -> u64 {
        self.0.lock().bytes
    }

    /// Whether a response is waiting for memory.
    pub(super) fn has_waiting(&self) -> bool {
        self.0.lock().waiting > 0
    }

    /// Reserves memory if that is possible without waiting.
    pub(super) fn try_reserve(&self, group: GroupId, bytes: u64) -> Option<Grant> {
        let mut state = self.0.lock();
        let demand = state.demand(group, bytes);
        state.try_take(demand).then(|| Grant { scheduler: self.clone(), demand, ticket: None })
    }

    /// Reserves memory, and waits for it at most until the deadline.
    pub(super) async fn reserve(
        &self,
        group: GroupId,
        bytes: u64,
        deadline: Instant,
        if_late: IfLate,
    ) -> Result<Grant, PermitError> {
        let (grant, granted) = {
            let mut state = self.0.lock();
            let demand = state.demand(group, bytes);
            if state.try_take(demand) {
                return Ok(Grant { scheduler: self.clone(), demand, ticket: None });
            }
            let (ticket, granted) = state.enqueue(demand, deadline, if_late)?;
            (Grant { scheduler: self.clone(), demand, ticket: Some(ticket) }, granted)
        };
        timeout_at(deadline, granted).await.map(|_| grant).map_err(|_| PermitError::Timeout)
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.scheduler.0.lock().release(self.demand, self.ticket);
    }
}

impl State {
    fn demand(&self, group: GroupId, bytes: u64) -> Demand {
        let half = self.limit / 2;
        let class = match bytes {
            _ if bytes > half => Class::Oversized,
            ..SMALL_CLASS_BYTES => Class::Small,
            SMALL_CLASS_BYTES..MEDIUM_CLASS_BYTES => Class::Medium,
            _ => Class::Large,
        };
        Demand { group, class, bytes, cost: bytes.clamp(1, half) }
    }

    fn find(&self, demand: Demand) -> Option<usize> {
        self.queues.iter().position(|queue| (queue.group, queue.class) == (demand.group, demand.class))
    }

    fn find_or_add(&mut self, demand: Demand) -> usize {
        self.find(demand).unwrap_or_else(|| {
            let Demand { group, class, .. } = demand;
            self.queues.push(Queue {
                group,
                class,
                held: 0,
                waiting: BTreeMap::new(),
                queued: 0,
                backlog: None,
            });
            self.queues.len() - 1
        })
    }

    /// Whether a response may take memory as soon as it has its turn and enough is free.
    fn is_eligible(&self, demand: Demand) -> bool {
        demand.class != Class::Oversized || !self.holds_oversized
    }

    fn fits(&self, demand: Demand) -> bool {
        self.held + demand.cost <= self.limit
    }

    /// Whether a response may take memory out of turn.
    fn fits_reserve(&self, demand: Demand) -> bool {
        demand.class == Class::Small && self.held_small + demand.cost <= self.limit / RESERVE_DIVISOR
    }

    /// The order in which responses take turns: the lowest first.
    fn rank(&self, demand: Demand, ticket: u64) -> (u64, u64, u64) {
        let of_group = self.queues.iter().filter(|queue| queue.group == demand.group);
        let of_class = self.find(demand).map_or(0, |at| self.queues[at].held);
        (of_group.map(|queue| queue.held).sum(), of_class, ticket)
    }

    /// The waiting response whose turn it is, among those that `filter` accepts.
    fn first(&self, filter: impl Fn(&Self, Demand) -> bool) -> Option<(Demand, u64)> {
        let heads = self.queues.iter().filter_map(|queue| queue.waiting.first_key_value());
        let heads = heads.map(|(ticket, waiter)| (waiter.demand, *ticket));
        heads
            .filter(|(demand, _)| filter(self, *demand))
            .min_by_key(|&(demand, ticket)| self.rank(demand, ticket))
    }

    /// Takes memory for a new response, unless it must wait.
    fn try_take(&mut self, demand: Demand) -> bool {
        let has_turn = || {
            let first = self.first(Self::is_eligible);
            first.is_none_or(|(first, ticket)| self.rank(demand, self.next_ticket) < self.rank(first, ticket))
        };
        let is_free = self.is_eligible(demand) && self.fits(demand);
        let may_take = if self.waiting == 0 {
            is_free || self.fits_reserve(demand)
        } else {
            self.find(demand).is_none_or(|at| self.queues[at].waiting.is_empty())
                && (self.fits_reserve(demand) || (is_free && has_turn()))
        };
        if may_take {
            self.take(demand, None);
        }
        may_take
    }

    /// Takes memory for a response, which has this deadline if it has waited.
    fn take(&mut self, demand: Demand, deadline: Option<Instant>) {
        let at = self.find_or_add(demand);
        let queue = &mut self.queues[at];
        queue.held += demand.cost;
        if let Some(backlog) = &mut queue.backlog {
            backlog.count_granted(demand.cost, queue.held, deadline);
        }
        self.bytes += demand.bytes;
        self.held += demand.cost;
        match demand.class {
            Class::Small => self.held_small += demand.cost,
            Class::Oversized => self.holds_oversized = true,
            Class::Medium | Class::Large => {}
        }
    }

    /// Adds a response to its queue. Returns its ticket, and the signal that it has its memory.
    fn enqueue(
        &mut self,
        demand: Demand,
        deadline: Instant,
        if_late: IfLate,
    ) -> Result<(u64, oneshot::Receiver<()>), PermitError> {
        let now = Instant::now();
        let at = self.find_or_add(demand);
        let queue = &mut self.queues[at];
        match &mut queue.backlog {
            Some(backlog) if !queue.waiting.is_empty() => {
                let ahead = queue.queued + demand.cost;
                let is_admitted = match if_late {
                    IfLate::Reject => backlog.admits(ahead, queue.held, now, deadline),
                    IfLate::RejectUnlessFirst => false,
                    IfLate::Wait => true,
                };
                if !is_admitted {
                    return Err(PermitError::Overloaded);
                }
            }
            // The first response always waits: that is how clients that do not read lose their memory.
            backlog => *backlog = Some(Backlog::begin(backlog.take(), self.limit, now)),
        }
        let ticket = self.next_ticket;
        let (sender, receiver) = oneshot::channel();
        queue.waiting.insert(ticket, Waiter { demand, deadline, granted: sender });
        queue.queued += demand.cost;
        self.next_ticket += 1;
        self.waiting += 1;
        Ok((ticket, receiver))
    }

    /// Removes a response from its queue, if it is still there.
    fn dequeue(&mut self, at: usize, ticket: u64) -> Option<Waiter> {
        let queue = &mut self.queues[at];
        let waiter = queue.waiting.remove(&ticket)?;
        queue.queued -= waiter.demand.cost;
        if let Some(backlog) = queue.backlog.as_mut().filter(|_| queue.queued == 0) {
            backlog.end(Instant::now());
        }
        self.waiting -= 1;
        Some(waiter)
    }

    /// Gives up a response's memory or its place in the queue.
    fn release(&mut self, demand: Demand, ticket: Option<u64>) {
        let Some(at) = self.find(demand) else { return };
        if ticket.and_then(|ticket| self.dequeue(at, ticket)).is_none() {
            self.queues[at].held -= demand.cost;
            self.bytes -= demand.bytes;
            self.held -= demand.cost;
            match demand.class {
                Class::Small => self.held_small -= demand.cost,
                Class::Oversized => self.holds_oversized = false,
                Class::Medium | Class::Large => {}
            }
        }
        if self.queues[at].held == 0 && self.queues[at].queued == 0 {
            self.queues.swap_remove(at);
        }
        while self.waiting > 0 && self.grant_next().is_some() {}
    }

    /// Grants memory to one waiting response, if any can have it.
    fn grant_next(&mut self) -> Option<()> {
        // If the first does not fit, others do not overtake it, because it could then wait forever.
        let first = self.first(Self::is_eligible).filter(|(demand, _)| self.fits(*demand));
        let (demand, ticket) = first.or_else(|| self.first(Self::fits_reserve))?;
        let waiter = self.dequeue(self.find(demand)?, ticket)?;
        self.take(demand, Some(waiter.deadline));
        // If the receiver is gone, its `Grant` is about to release the memory.
        let _ = waiter.granted.send(());
        Some(())
    }
}
