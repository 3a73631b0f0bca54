//! Decides from a survey which layout is the latest, and whether a round may continue it (L1, L3).

use std::collections::BTreeSet;
use std::time::Duration;

use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_ring::{PreviousMembership, State};

use crate::layout::cluster_status::{ClusterStatus, keepers};
use crate::layout::{Epoch, Layout, Participant};
use crate::previous::PreviousState;
use crate::wire::message::{Held, Status};

/// The obstacle that passes by itself, because nodes fetch a newer membership from their peers.
pub(crate) const NEWER_MEMBERSHIP: &str = "a newer membership";

/// What the next layout starts from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Base<'a> {
    Layout(&'a Layout),
    /// The entries of the previous protocol.
    Previous,
    /// An empty group: there has been no layout, or no node can show that its own is the latest.
    Nothing,
}

pub(crate) fn base(survey: &ClusterStatus) -> Base<'_> {
    let held: BTreeSet<Epoch> =
        survey.answers.values().filter_map(|status| Some(held_by(survey, status)?.epoch)).collect();
    let mut layouts = held.iter().rev().filter_map(|epoch| survey.layouts.get(epoch));
    match layouts.find(|layout| is_latest(survey, layout) || is_off(Rule::ProveLatest)) {
        Some(layout) => Base::Layout(layout),
        None if survey.answers.values().any(|status| status.previous != PreviousState::Stopped) => {
            Base::Previous
        }
        None => Base::Nothing,
    }
}

/// The layout that a node's entries belong to: the pending one, unless that cannot have been activated anywhere.
pub(crate) fn held_by(survey: &ClusterStatus, status: &Status) -> Option<Held> {
    status.pending.filter(|pending| !is_abandoned(survey, pending.epoch, |_| true)).or(status.active)
}

pub(crate) fn is_active_somewhere(survey: &ClusterStatus, epoch: Epoch) -> bool {
    survey.answers.values().any(|status| status.active.is_some_and(|active| active.epoch == epoch))
}

/// True if a participant has left the layout's round without installing it. Unlike in [`held_by`], that is final even
/// if the answers are from different times.
pub(crate) fn is_void(survey: &ClusterStatus, epoch: Epoch) -> bool {
    is_abandoned(survey, epoch, |status| status.promised >= epoch && !status.is_in_round)
}

/// A layout is activated only after all its participants have installed it.
fn is_abandoned(survey: &ClusterStatus, epoch: Epoch, counts: impl Fn(&Status) -> bool) -> bool {
    let lacks = |status: &Status| match (status.active, status.pending) {
        (_, Some(pending)) if pending.epoch == epoch => false,
        (Some(held), _) | (None, Some(held)) => held.epoch < epoch,
        (None, None) => true,
    };
    let mut participants = survey.layouts.get(&epoch).into_iter().flat_map(|layout| &layout.participants);
    // A node that the layout leaves out has either installed it too, or lost its lease.
    let serves_older =
        |status: &Status| status.active.is_some_and(|it| it.gap == Some(Duration::ZERO) && it.epoch < epoch);
    let has_refused = |it: &Participant| {
        survey.answers.get(&it.name).is_some_and(|s| s.instance == it.instance && lacks(s) && counts(s))
    };
    !is_active_somewhere(survey, epoch)
        && (participants.any(has_refused)
            || survey.answers.values().any(|status| serves_older(status) && lacks(status) && counts(status)))
}

/// L3: no round can have taken place without the nodes that hold this layout, either because one of them has had an
/// unbroken lease, or because half of the members would know of it.
fn is_latest(survey: &ClusterStatus, layout: &Layout) -> bool {
    let held = |status: &Status| held_by(survey, status);
    let holders = survey.answers.values().filter_map(held).filter(|held| held.epoch == layout.epoch);
    let gap = holders.filter_map(|held| held.gap).min();
    // The answers are not simultaneous, and clock rates differ.
    let long_enough = gap.map(|gap| gap.saturating_add(gap / 32).saturating_add(survey.spread));
    let would_know = |name: &&str| {
        survey.answers.get(*name).is_some_and(|status| {
            // An abandoned layout may have replaced a later one than this.
            let has_no_other =
                held(status).map_or(status.pending.is_none(), |held| held.epoch == layout.epoch);
            let is_participant = layout.includes(status.instance);
            let has_seen_gap = long_enough.is_some() && status.member_for >= long_enough;
            has_no_other && ((is_participant && held(status).is_some()) || has_seen_gap)
        })
    };
    let members: Vec<&str> = keepers(survey.view.snapshot().members()).collect();
    let witnesses = members.iter().copied().filter(would_know).count();
    gap == Some(Duration::ZERO) || witnesses * 2 >= members.len().max(layout.participants.len())
}

/// What this node must wait for before it may run a round; `None` if it may.
pub(crate) fn obstacle(survey: &ClusterStatus, base: Base<'_>) -> Option<&'static str> {
    let own = survey.own();
    let has_answered = |name: &str| !survey.silent.contains(name);
    let has_majority = |membership: &PreviousMembership| {
        let members: Vec<&str> = keepers(&membership.members).collect();
        let known =
            members.iter().filter(|name| has_answered(name) || survey.released.contains(**name)).count();
        let voters = membership.grantors.iter().filter(|name| has_answered(name)).count();
        members.is_empty() || (known * 2 > members.len() && voters >= membership.majority())
    };
    let newest = survey.answers.values().map(|status| status.view).max().unwrap_or_default();
    if !survey.view.unsettled().iter().all(has_majority) {
        return Some("a majority of the nodes");
    }
    if own.view != survey.view.version() || newest > own.view {
        return Some(NEWER_MEMBERSHIP);
    }
    match base {
        Base::Layout(layout) if layout.view > own.view => Some(NEWER_MEMBERSHIP),
        Base::Layout(layout) => {
            // Leases that the voters of another list grant cannot be revoked.
            let is_other_list =
                layout.roster.is_none_or(|roster| layout.view == own.view && roster != own.roster);
            let is_unknown = |name: &str| name != survey.view.me() && !survey.members.contains_key(name);
            let is_missing =
                |name: &str| is_unknown(name) || !(has_answered(name) || survey.released.contains(name));
            let is_blocked = (is_other_list || survey.has_mixed_lists())
                && layout.participants.iter().any(|participant| is_missing(&participant.name));
            is_blocked.then_some("all nodes, because their member lists differ")
        }
        Base::Previous => {
            let is_ready = |name: &str| {
                let status = survey.answers.get(name).filter(|status| status.view == own.view);
                let is_active = survey.state(name) == Some(State::Active);
                status.is_some_and(|it| it.serves && (it.previous == PreviousState::Ready || !is_active))
            };
            let is_settled = survey.view.unsettled().len() == 1 && survey.silent.is_empty();
            let may_switch = is_settled
                && !survey.has_mixed_lists()
                && keepers(survey.view.snapshot().members()).all(is_ready);
            (!may_switch).then_some("all nodes to be upgraded and in sync")
        }
        Base::Nothing => None,
    }
}
