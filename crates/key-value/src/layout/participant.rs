//! Answers the polls and the rounds of a coordinator, which may be this node.

use std::time::Duration;

use groupcache_cluster::view::View;
use groupcache_ring::hash::xxh64;
use tokio::time::timeout;

use crate::layout::Epoch;
use crate::node::Node;
use crate::wire::message::{Preparation, Status};

/// A round ends after this many timeouts, so that a failed coordinator does not stop writes for longer.
const ROUND_TIMEOUTS: u32 = 2;

/// The longest wait for pending writes. New ones are held back meanwhile.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(250);

/// This node's status. The asker has the layout of the epoch `known`.
pub(crate) fn status(node: &Node, known: Option<Epoch>) -> Status {
    let view = node.router.view();
    let of_replica = node.replica.status(known);
    let role = node.local.role();
    let now = node.now();
    Status {
        clock: node.callers.micros(now),
        view: view.as_ref().map(|view| view.version()).unwrap_or_default(),
        roster: view.as_ref().map_or(0, |view| roster(view, node.leases.bound())),
        lease_age: node.local.note_lease(of_replica.serves || node.leases.are_awaited(), now),
        is_released: node.leases.is_released(),
        is_leaving: role.is_leaving,
        listens: node.local.listens(now),
        unreachable: node.local.last_poll().silent.iter().cloned().collect(),
        machine: role.machine.to_string(),
        ..of_replica
    }
}

fn roster(view: &View, bound: Duration) -> u64 {
    let names = view.snapshot().members().iter().map(|member| xxh64(member.name.as_bytes()));
    names.fold(bound.as_millis() as u64, u64::wrapping_add)
}

/// Joins a round, and stops accepting writes. Returns false if this node may not join it.
pub(crate) fn prepare(node: &Node, epoch: Epoch) -> bool {
    node.replica.prepare(epoch, node.timeout() * ROUND_TIMEOUTS)
}

/// Waits for what the round needs of this node, and returns its status.
pub(crate) async fn prepared(node: &Node, preparation: Preparation) -> Status {
    if preparation == Preparation::Drain
        && let Some(placement) = node.replica.placement()
    {
        // The status says whether this has succeeded.
        let drained = node.in_layout(placement.layout.epoch).drain();
        let _ = timeout(DRAIN_TIMEOUT.min(node.timeout() / 2), drained).await;
    }
    status(node, None)
}
