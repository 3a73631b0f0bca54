//! The removals of this node's entries that wait for other nodes, and what they will free here.

use std::collections::{BTreeMap, VecDeque};

use groupcache_store::cache::Size;
use smallvec::smallvec;
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::layout::placement::Nodes;
use crate::replication::log::{Commit, Log};
use crate::wire::memory::{LastUse, MemoryMessage};

/// The most removals that wait for other nodes. Writes queue behind their records.
pub(super) const MAX_IN_FLIGHT: u64 = 2048;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Eviction,
    Expiry,
}

/// The entries that a node is about to nominate, by their primary.
#[derive(Default)]
pub(super) struct Nominations(BTreeMap<usize, (Vec<LastUse>, Size)>);

impl Nominations {
    pub(super) fn add(&mut self, primary: usize, entry: LastUse, size: Size) {
        let (entries, sum) = self.0.entry(primary).or_default();
        entries.push(entry);
        *sum += size;
    }
}

/// What the removals in flight will free. Those that wait for a failed node do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct InFlight {
    /// Those that wait for no slow node.
    pub(super) soon: Size,
    /// The expired entries among them.
    pub(super) expired: Size,
    /// Those that do.
    pub(super) late: Size,
}

/// By the nodes that they wait for, so that each queue completes in order.
#[derive(Default)]
pub(super) struct Removals(BTreeMap<Nodes, Queue>);

#[derive(Default)]
struct Queue {
    nominations: VecDeque<(Cause, Size)>,
    /// The deletes of which this node is the primary.
    deletes: VecDeque<(oneshot::Receiver<()>, Cause, Size)>,
    sums: Sums,
}

#[derive(Default)]
struct Sums {
    evicted: Size,
    expired: Size,
}

impl Sums {
    fn of(&mut self, cause: Cause) -> &mut Size {
        match cause {
            Cause::Eviction => &mut self.evicted,
            Cause::Expiry => &mut self.expired,
        }
    }
}

impl Removals {
    /// Records a delete that these nodes must acknowledge.
    pub(super) fn note_delete(&mut self, awaited: Nodes, commit: Commit, cause: Cause, size: Size) {
        if let Commit::Pending(commit) = commit {
            let queue = self.0.entry(awaited).or_default();
            queue.deletes.push_back((commit, cause, size));
            *queue.sums.of(cause) += size;
        }
    }

    /// Asks the primaries to delete these entries.
    pub(super) fn nominate(&mut self, log: &mut Log, nominations: Nominations, cause: Cause) {
        for (primary, (entries, size)) in nominations.0 {
            let queue = self.0.entry(smallvec![primary]).or_default();
            queue.nominations.push_back((cause, size));
            *queue.sums.of(cause) += size;
            log.tell(primary, MemoryMessage::Nominate(entries));
        }
    }

    /// Ends the oldest nomination to this primary, and returns it.
    pub(super) fn note_answer(&mut self, primary: usize) -> Option<(Cause, Size)> {
        let queue = self.0.get_mut(&Nodes::from_slice(&[primary]))?;
        let (cause, size) = queue.nominations.pop_front()?;
        *queue.sums.of(cause) -= size;
        Some((cause, size))
    }

    /// Forgets the deletes that have committed or failed, and sums up the rest.
    pub(super) fn in_flight(&mut self, log: &Log, slow_nodes: &[usize]) -> InFlight {
        self.forget_finished();
        let mut in_flight = InFlight::default();
        for (nodes, Queue { sums, .. }) in &self.0 {
            if nodes.iter().any(|node| log.stream(*node).is_failing()) {
                continue;
            }
            if nodes.iter().any(|node| slow_nodes.contains(node)) {
                in_flight.late += sums.evicted + sums.expired;
            } else {
                in_flight.soon += sums.evicted + sums.expired;
                in_flight.expired += sums.expired;
            }
        }
        in_flight
    }

    fn forget_finished(&mut self) {
        self.0.retain(|_, queue| {
            while let Some((_, cause, size)) =
                queue.deletes.pop_front_if(|(commit, ..)| commit.try_recv() != Err(TryRecvError::Empty))
            {
                *queue.sums.of(cause) -= size;
            }
            !queue.deletes.is_empty() || !queue.nominations.is_empty()
        });
    }
}
