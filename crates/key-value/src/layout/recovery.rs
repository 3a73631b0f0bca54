//! Decides which layout is the latest, and whether a round may continue it (L1, L3).
//!
//! Nothing is stored on disk, so the nodes that answer may have missed a layout whose participants have all restarted.
//! Their entries would bring deleted values back. Unless that can be ruled out, the group starts empty.

use std::collections::BTreeSet;
use std::time::Duration;

use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_ring::PreviousMembership;

use crate::layout::cluster_status::{ClusterStatus, DRIFT_SHARE, lease_holders};
use crate::layout::obstacle::Obstacle;
use crate::layout::{Epoch, Layout};
use crate::wire::message::{Held, Status};

/// What the next layout starts from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Base<'a> {
    Layout(&'a Layout),
    /// An empty group: there has been no layout, or no node can show that its own is the latest.
    Empty,
}

pub(super) fn base(cluster: &ClusterStatus) -> Base<'_> {
    let held = cluster.answers.values().filter_map(|status| held_by(cluster, status));
    let epochs: BTreeSet<Epoch> = held.map(|held| held.epoch).collect();
    let mut newest_first = epochs.iter().rev().filter_map(|epoch| cluster.layouts.get(epoch));
    match newest_first.find(|layout| is_latest(cluster, layout) || is_off(Rule::ProveLatest)) {
        Some(layout) => Base::Layout(layout),
        None => Base::Empty,
    }
}

/// The layout that a node's entries belong to. A coordinator may have activated the pending one just before it failed,
/// so that one counts unless it cannot have been activated anywhere.
pub(super) fn held_by(cluster: &ClusterStatus, status: &Status) -> Option<Held> {
    status.pending.filter(|pending| !is_abandoned(cluster, pending.epoch)).or(status.active)
}

/// A layout is activated only after every node has installed it or lost its lease. So it never was if a participant
/// lacks it, or a node whose lease is unbroken.
fn is_abandoned(cluster: &ClusterStatus, epoch: Epoch) -> bool {
    if cluster.is_active_somewhere(epoch) {
        return false;
    }
    let layout = cluster.layouts.get(&epoch);
    cluster.answers.values().filter(|status| lacks(status, epoch)).any(|status| {
        // By instance, because a participant may have installed the layout and then restarted.
        let is_participant = layout.is_some_and(|layout| layout.includes(status.instance));
        let has_unbroken_lease = status.active.is_some_and(|active| active.gap == Some(Duration::ZERO));
        is_participant || has_unbroken_lease
    })
}

/// True if a node has not installed this layout, and has not gone beyond it.
fn lacks(status: &Status, epoch: Epoch) -> bool {
    if status.pending.is_some_and(|pending| pending.epoch == epoch) {
        return false;
    }
    status.active.or(status.pending).is_none_or(|held| held.epoch < epoch)
}

/// L3: no round can have taken place without the nodes that hold this layout, either because one of them has had an
/// unbroken lease, or because half of the members would know of it: a round needs more than half.
fn is_latest(cluster: &ClusterStatus, layout: &Layout) -> bool {
    let held = cluster.answers.values().filter_map(|status| held_by(cluster, status));
    let shortest_gap = held.filter(|held| held.epoch == layout.epoch).filter_map(|held| held.gap).min();
    if shortest_gap == Some(Duration::ZERO) {
        return true;
    }
    let members: Vec<&str> = lease_holders(cluster.view.snapshot().members()).collect();
    let answers = members.iter().filter_map(|name| cluster.answers.get(*name));
    let witnesses = answers.filter(|status| is_witness(cluster, status, layout, shortest_gap)).count();
    witnesses * 2 >= members.len().max(layout.participants.len())
}

/// True if a node has taken part in no round during the `gap` in the leases of the layout's holders.
fn is_witness(cluster: &ClusterStatus, status: &Status, layout: &Layout, gap: Option<Duration>) -> bool {
    let was_member_throughout = gap.is_some_and(|gap| {
        // The answers are not simultaneous, and clock rates differ.
        let with_margin = gap.saturating_add(gap / DRIFT_SHARE).saturating_add(cluster.spread);
        status.member_for.is_some_and(|time| time >= with_margin)
    });
    match held_by(cluster, status) {
        Some(held) => {
            held.epoch == layout.epoch && (layout.includes(status.instance) || was_member_throughout)
        }
        // Installing an abandoned layout may have made the node drop a later one than this.
        None => status.pending.is_none() && was_member_throughout,
    }
}

/// What this node must wait for before it may run a round; `None` if it may.
pub(super) fn obstacle(cluster: &ClusterStatus, base: Base<'_>) -> Option<Obstacle> {
    if !cluster.view.unsettled().iter().all(|membership| has_majority(cluster, membership)) {
        return Some(Obstacle::NoMajority);
    }
    // A newer membership may have lease holders that the poll did not ask.
    let own_view = cluster.own().view;
    if own_view != cluster.view.version() || cluster.answers.values().any(|status| status.view > own_view) {
        return Some(Obstacle::NewerMembership);
    }
    match base {
        Base::Layout(layout) if layout.view > own_view => Some(Obstacle::NewerMembership),
        Base::Layout(layout) if lacks_unfenceable_participant(cluster, layout) => {
            Some(Obstacle::MixedMemberLists)
        }
        _ => None,
    }
}

/// L1: more than half of the members are accounted for, and a majority of the voters has answered.
fn has_majority(cluster: &ClusterStatus, membership: &PreviousMembership) -> bool {
    let members: Vec<&str> = lease_holders(&membership.members).collect();
    let accounted_for = members.iter().filter(|name| is_accounted_for(cluster, name)).count();
    let voters = membership.voters.iter().filter(|name| !cluster.silent.contains(*name)).count();
    members.is_empty() || (accounted_for * 2 > members.len() && voters >= membership.majority())
}

/// True if a member has answered, or has released its lease.
fn is_accounted_for(cluster: &ClusterStatus, name: &str) -> bool {
    !cluster.silent.contains(name) || cluster.released.contains(name)
}

/// Leases that the voters of another static list grant cannot be revoked, so a round then needs every participant.
fn lacks_unfenceable_participant(cluster: &ClusterStatus, layout: &Layout) -> bool {
    let own = cluster.own();
    let is_from_other_list =
        layout.roster.is_none_or(|roster| layout.view == own.view && roster != own.roster);
    if !is_from_other_list && !cluster.has_mixed_lists() {
        return false;
    }
    layout.participants.iter().any(|participant| {
        let name = &participant.name;
        let was_asked = name == cluster.view.me() || cluster.members.contains_key(name);
        !was_asked || !is_accounted_for(cluster, name)
    })
}

#[cfg(test)]
mod tests;
