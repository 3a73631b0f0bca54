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
    /// When the last write arrived, and the last one other than an addition. Allocated on first use.
    arrivals: Vec<(u64, u64)>,
}

impl KeyQueues {
    /// Records the arrival of a command. Returns true if a write that it could harm has arrived since it was `sent`.
    pub(crate) fn arrive(&mut self, hash: u64, hazard: Hazard, sent: u64, now: u64) -> bool {
        if hazard == Hazard::None {
            return false;
        }
        self.arrivals.resize(STRIPES, (0, 0));
        let (any, replacing) = &mut self.arrivals[hash as usize % STRIPES];
        let last = if hazard == Hazard::Adds { *replacing } else { *any };
        *any = now;
        if hazard == Hazard::Replaces {
            *replacing = now;
        }
        // A time in the future means that this node's clock was paused.
        last >= sent || sent > now
    }

    pub(crate) fn is_open(&self, hash: u64) -> bool {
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
