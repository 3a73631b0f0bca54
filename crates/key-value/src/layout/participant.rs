//! Answers the polls and the rounds of a coordinator, which may be this node.

use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_cluster::view::View;
use groupcache_ring::hash::xxh64;
use tokio::time::timeout;

use crate::layout::agreement::Installed;
use crate::layout::{Epoch, Layout};
use crate::node::Node;
use crate::previous::PreviousState;
use crate::replication::log::Log;
use crate::replication::workers::wait_for_streams;
use crate::wire::message::{Preparation, Status};

/// A round ends after this many timeouts, so that a failed coordinator does not stop writes for longer.
const ROUND_TIMEOUTS: u32 = 2;

/// The longest wait for pending writes. New ones are held back meanwhile.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(250);

/// This node's status. The asker has the layout of the epoch `known`.
pub(crate) fn status(node: &Node, known: Option<Epoch>) -> Status {
    let leases = &node.leases;
    let view = node.router.view();
    let covered_until = leases.covered_until();
    let bound = leases.bound();
    let previous = node.previous.state();
    let mut replica = node.replica.lock();
    let mut standing = node.standing.lock();
    let now = node.now();
    replica.agreement.note_lease(covered_until);
    let agreement = &replica.agreement;
    let serves = leases.serves(now);
    let has_lease = agreement.lease_in(agreement.promised).unwrap_or(serves || agreement.is_confirmed());
    let installed = agreement.active.iter().chain(&agreement.pending);
    Status {
        instance: agreement.instance,
        member_for: agreement.member_since.map(|since| now.saturating_duration_since(since)),
        clock: node.micros(now),
        view: view.as_ref().map(|view| view.version()).unwrap_or_default(),
        roster: view.as_ref().map_or(0, |view| roster(view, bound)),
        promised: agreement.promised,
        is_in_round: agreement.is_in_round(),
        active: agreement.active.as_ref().map(|active| active.held(now)),
        is_confirmed: agreement.is_confirmed(),
        pending: agreement.pending.as_ref().map(|pending| pending.held(now)),
        layouts: installed
            .filter(|it| Some(it.epoch()) != known)
            .map(|it| it.placement.layout.clone())
            .collect(),
        has_lease,
        serves,
        lease_age: standing.lease_age(serves || leases.are_awaited(), now),
        is_released: leases.is_released(),
        is_leaving: standing.role.is_leaving,
        listens: standing.listens(now),
        has_transferred: replica.has_transferred,
        is_drained: replica.log.as_ref().is_none_or(Log::is_drained),
        unreachable: standing.silent.clone(),
        machine: standing.role.machine.to_string(),
        entries: node.table.contents().caches.main.entries(),
        previous,
    }
}

fn roster(view: &View, bound: Duration) -> u64 {
    let names = view.snapshot().members().iter().map(|member| xxh64(member.name.as_bytes()));
    names.fold(bound.as_millis() as u64, u64::wrapping_add)
}

/// Joins a round, and stops accepting writes.
pub(crate) fn prepare(node: &Node, epoch: Epoch) -> bool {
    let time = node.timeout() * ROUND_TIMEOUTS;
    let mut replica = node.replica.lock();
    let now = node.now();
    replica.agreement.expire_round(now);
    replica.agreement.prepare(epoch, node.leases.serves(now), after(now, time))
}

/// Waits for what the round needs of this node, and returns its status.
pub(crate) async fn prepared(node: &Node, preparation: Preparation) -> Option<Status> {
    let active = node.replica.lock().agreement.active.as_ref().map(Installed::epoch);
    match (preparation, active) {
        (Preparation::Drain, Some(epoch)) => {
            let drained = wait_for_streams(node, epoch, |log| log.is_drained());
            let _ = timeout(DRAIN_TIMEOUT.min(node.timeout() / 2), drained).await;
        }
        (Preparation::Switch, _) => {
            let paused = timeout(node.timeout(), node.previous.pause()).await;
            // This resumes if the round has ended meanwhile.
            node.change(|_, _| ());
            paused.ok()?;
        }
        _ => {}
    }
    Some(status(node, None))
}

pub(crate) fn install(node: &Node, layout: Layout) -> bool {
    // A write of the previous protocol may have passed this node over since it was prepared.
    let is_heir = layout.inherits && node.router.view().is_some_and(|view| layout.uses(view.me()));
    if is_heir && node.previous.state() != PreviousState::Ready {
        return false;
    }
    let covered_until = node.leases.covered_until();
    node.change(|replica, now| {
        let is_installed = replica.install(layout, now);
        replica.agreement.note_lease(covered_until);
        is_installed
    })
}

pub(crate) fn activate(node: &Node, epoch: Epoch) {
    node.change(|replica, now| replica.activate(epoch, now));
}

pub(crate) fn abort(node: &Node, epoch: Epoch) {
    node.change(|replica, _| replica.agreement.abort(epoch));
}
