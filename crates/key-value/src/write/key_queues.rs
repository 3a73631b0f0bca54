//! Keeps the commands of a key in the order of their arrival at the primary, and detects those that are late (O4).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tokio::sync::Notify;

use crate::wire::command::Hazard;

/// The number of arrival times. Keys that share one only cause needless confirmations.
const STRIPES: usize = 4096;

/// A place in the queue of a key. It is notified when it becomes the first.
pub(crate) type Ticket = Arc<Notify>;

#[derive(Default)]
pub(crate) struct KeyQueues {
    /// The commands that have arrived and are not evaluated yet, by the hash of their key.
    queues: BTreeMap<u64, VecDeque<Ticket>>,
    /// By the hash of the key. Allocated on first use.
    arrivals: Vec<LastArrivals>,
}

/// When the last writes arrived, on the group's clock.
#[derive(Clone, Copy, Default)]
struct LastArrivals {
    any: u64,
    /// Of the writes other than additions.
    replacing: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arrival {
    InOrder,
    /// A write that the command could harm may have arrived since it was sent.
    Overtaken,
}

impl KeyQueues {
    /// Records the arrival of a command.
    pub(crate) fn arrive(&mut self, hash: u64, hazard: Hazard, sent: u64, now: u64) -> Arrival {
        if hazard == Hazard::None {
            return Arrival::InOrder;
        }
        self.arrivals.resize(STRIPES, LastArrivals::default());
        let last = &mut self.arrivals[hash as usize % STRIPES];
        let conflicting = if hazard == Hazard::Adds { last.replacing } else { last.any };
        last.any = now;
        if hazard == Hazard::Replaces {
            last.replacing = now;
        }
        // A time in the future means that this node's clock was paused.
        if conflicting >= sent || sent > now { Arrival::Overtaken } else { Arrival::InOrder }
    }

    pub(crate) fn is_empty(&self, hash: u64) -> bool {
        !self.queues.contains_key(&hash)
    }

    pub(crate) fn enter(&mut self, hash: u64) -> Ticket {
        let ticket = Ticket::default();
        let queue = self.queues.entry(hash).or_default();
        if queue.is_empty() {
            ticket.notify_one();
        }
        queue.push_back(ticket.clone());
        ticket
    }

    pub(crate) fn leave(&mut self, hash: u64, ticket: &Ticket) {
        let Some(queue) = self.queues.get_mut(&hash) else { return };
        let Some(at) = queue.iter().position(|other| Arc::ptr_eq(other, ticket)) else { return };
        queue.remove(at);
        match queue.front() {
            None => drop(self.queues.remove(&hash)),
            Some(next) if at == 0 => next.notify_one(),
            Some(_) => {}
        }
    }
}
