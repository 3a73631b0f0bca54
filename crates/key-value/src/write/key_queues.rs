//! Keeps the commands of a key in the order of their arrival at the primary, and detects those that are late (O4).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use groupcache_ring::hash::xxh64;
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
    /// The queues whose first command has read its key, and has not written it yet (E3).
    pinned: BTreeSet<u64>,
    /// By the hash of the key. Allocated on first use.
    arrivals: Vec<LastArrivals>,
}

/// When the last writes arrived, on the group's clock.
#[derive(Clone, Copy, Default)]
struct LastArrivals {
    any: u64,
    /// The hazard of that write.
    hazard: Hazard,
    /// Of the writes that do not commute with it.
    conflicting: u64,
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
        let commutes = hazard == last.hazard && hazard != Hazard::Replaces;
        let conflicting = if commutes { last.conflicting } else { last.any };
        *last = LastArrivals { any: now, hazard, conflicting };
        // A time in the future means that this node's clock was paused.
        if conflicting >= sent || sent > now { Arrival::Overtaken } else { Arrival::InOrder }
    }

    pub(crate) fn is_empty(&self, hash: u64) -> bool {
        !self.queues.contains_key(&hash)
    }

    /// Keeps a key from being evicted until the first command of its queue leaves.
    pub(crate) fn pin(&mut self, hash: u64) {
        self.pinned.insert(hash);
    }

    pub(crate) fn is_pinned(&self, key: &[u8]) -> bool {
        !self.pinned.is_empty() && self.pinned.contains(&xxh64(key))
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
        if at == 0 {
            self.pinned.remove(&hash);
        }
        match queue.front() {
            None => drop(self.queues.remove(&hash)),
            Some(next) if at == 0 => next.notify_one(),
            Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Arrival::{InOrder, Overtaken};
    use super::*;
    use crate::wire::command::Hazard::{Adds, Replaces, Runs};

    #[test]
    fn o4_a_write_is_overtaken_by_any_that_does_not_commute_with_it() {
        let cases: &[(&[Hazard], Hazard, Arrival)] = &[
            (&[Adds, Adds], Adds, InOrder),
            (&[Runs(1), Hazard::None], Runs(1), InOrder),
            (&[Runs(2)], Runs(1), Overtaken),
            (&[Runs(1)], Adds, Overtaken),
            (&[Replaces], Replaces, Overtaken),
            (&[Replaces, Runs(1), Runs(1)], Runs(1), Overtaken),
        ];
        for (since_it_was_sent, late, expected) in cases {
            let mut queues = KeyQueues::default();
            queues.arrive(0, Replaces, 1, 1);
            for hazard in *since_it_was_sent {
                queues.arrive(0, *hazard, 3, 3);
            }
            assert_eq!(queues.arrive(0, *late, 2, 4), *expected, "{late:?} after {since_it_was_sent:?}");
        }
    }
}
