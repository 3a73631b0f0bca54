//! Derives the next layout from a survey, and which node should put it into effect.

use std::collections::BTreeSet;

use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_ring::State;

use crate::layout::cluster_status::ClusterStatus;
use crate::layout::recovery::{Base, held_by};
use crate::layout::{Epoch, Instance, Layout, Participant, Slot};
use crate::previous::PreviousState;
use crate::wire::message::Status;

/// What a round does beyond following the membership.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Intent {
    /// Empties the group.
    pub(crate) flushes: bool,
    /// Excludes one end of the broken link between these instances, even at the cost of its entries.
    pub(crate) resolves: Option<(Instance, Instance)>,
    /// Plans as if all writes had committed, which the round then waits for.
    pub(crate) assumes_drained: bool,
}

/// The node that runs rounds: one that serves and reaches the most others. So a broken link is judged by a third node.
pub(crate) fn coordinator(survey: &ClusterStatus) -> Option<&str> {
    let rank = |(name, status): &(&String, &Status)| {
        let layout = status.active.filter(|_| status.is_confirmed);
        let is_holder =
            layout.and_then(|held| survey.layouts.get(&held.epoch)).is_some_and(|it| it.uses(name));
        (!is_holder, status.unreachable.len())
    };
    survey.answers.iter().filter(|(_, status)| status.serves).min_by_key(rank).map(|(name, _)| name.as_str())
}

/// The pairs of nodes that answer this one, but of which the first cannot reach the second.
pub(crate) fn conflicts(survey: &ClusterStatus) -> Vec<(&str, &str)> {
    let reports =
        survey.answers.iter().flat_map(|(name, it)| it.unreachable.iter().map(move |other| (name, other)));
    let is_serving = |name: &str| survey.answers.get(name).is_some_and(|status| !status.is_released);
    let pairs = reports.map(|(name, other)| (name.as_str(), other.as_str()));
    pairs.filter(|(name, other)| is_serving(name) && is_serving(other)).collect()
}

/// L6: one end of each broken link, preferably one that has no entries.
fn outcasts<'a>(survey: &'a ClusterStatus, base: &Layout, intent: Intent) -> BTreeSet<&'a str> {
    let conflicts = conflicts(survey);
    let mut outcasts = BTreeSet::new();
    let takes_part = |name: &str| base.includes(survey.answers[name].instance);
    for (one, other) in &conflicts {
        let rank = |name: &&str| {
            let count = conflicts.iter().filter(|(one, other)| one == name || other == name).count();
            (!takes_part(name), !base.uses(name), count, (*name).to_owned())
        };
        let is_resolved = outcasts.contains(one) || outcasts.contains(other);
        let outcast = [*one, *other].into_iter().max_by_key(rank).filter(|_| !is_resolved);
        let is_lasting =
            intent.resolves == Some((survey.answers[*one].instance, survey.answers[*other].instance));
        outcasts.extend(outcast.filter(|name| is_lasting || !takes_part(name)));
    }
    outcasts
}

pub(crate) fn next(survey: &ClusterStatus, base: Base<'_>, epoch: Epoch, intent: Intent) -> Layout {
    let own = survey.own();
    let empty = Layout::default();
    let before = if let Base::Layout(layout) = base { layout } else { &empty };
    let outcasts = outcasts(survey, before, intent);
    let available = |name: &str| {
        let is_member = matches!(survey.state(name), Some(State::Active | State::Draining));
        survey.answers.get(name).filter(|status| is_member && !status.is_released && !outcasts.contains(name))
    };
    let intact = |name: &str| available(name).filter(|status| is_intact(survey, before, name, status));
    let is_wanted = |name: &str| {
        let is_cut_off =
            |status: &Status| !status.serves && status.lease_age.min(own.lease_age) > survey.bound;
        let status = available(name).filter(|it| survey.state(name) == Some(State::Active) && !it.is_leaving);
        status.is_some_and(|status| if intact(name).is_some() { !is_cut_off(status) } else { status.serves })
    };
    let desired: Vec<Slot> =
        survey.answers.keys().filter(|name| is_wanted(name)).map(|it| slot(survey, it)).collect();
    let mut layout = Layout {
        epoch,
        parent: matches!(base, Base::Layout(_)).then_some(before.epoch),
        generation: before.generation,
        inherits: base == Base::Previous,
        view: own.view,
        roster: (!survey.has_mixed_lists()).then_some(own.roster),
        participants: Vec::new(),
        current: before.current.clone(),
        target: Vec::new(),
    };
    layout.current.iter_mut().for_each(|slot| slot.has_failed |= intact(&slot.name).is_none());
    let is_done = |status: &Status| {
        (status.has_transferred || is_off(Rule::TransferFirst))
            && status.active.is_some_and(|active| active.epoch == before.epoch)
            && (status.is_drained || intent.assumes_drained)
    };
    let has_migrated = before.target == desired
        && desired.iter().all(|slot| intact(&slot.name).is_some())
        && before.holders().all(|name| intact(name).is_some_and(is_done));
    if layout.inherits {
        // The previous protocol ignores failure domains.
        let active = survey.answers.keys().filter(|name| survey.state(name) == Some(State::Active));
        (layout.generation, layout.current) =
            (epoch, active.map(|it| Slot { name: it.clone(), ..Slot::default() }).collect());
    } else if layout.holders().next().is_none() {
        (layout.generation, layout.current) = (epoch, desired);
    } else if intent.flushes {
        layout.generation = epoch;
        layout.current = if desired.is_empty() { layout.current } else { desired };
    } else if has_migrated && !desired.is_empty() {
        layout.current = desired;
    } else if layout.current != desired {
        layout.target = desired;
    }
    let takes_part = |name: &&String| {
        layout.uses(name) || available(name).is_some_and(|it| it.has_lease && (!it.is_leaving || it.listens))
    };
    layout.participants =
        survey.answers.keys().filter(takes_part).map(|name| participant(survey, name)).collect();
    layout
}

/// True if the node has all entries that the layout gives it.
fn is_intact(survey: &ClusterStatus, layout: &Layout, name: &str, status: &Status) -> bool {
    held_by(survey, status).is_some_and(|held| held.epoch == layout.epoch)
        && layout.uses(name)
        && layout.includes(status.instance)
        // One that has resumed the previous protocol may have missed writes since it installed the layout.
        && status.previous != PreviousState::Running
}

/// True if `next` differs from its base, or a participant needs a round before it serves.
pub(crate) fn is_needed(survey: &ClusterStatus, base: Base<'_>, next: &Layout) -> bool {
    let Base::Layout(base) = base else { return !next.current.is_empty() };
    let is_waiting = |status: &Status| {
        let is_confirmed = status.is_confirmed && status.active.is_some_and(|it| it.epoch == base.epoch);
        status.pending.is_some() || (status.serves && !is_confirmed)
    };
    (&base.current, &base.target, &base.participants) != (&next.current, &next.target, &next.participants)
        || (base.generation != next.generation && !next.current.is_empty())
        || base.roster.is_some() != next.roster.is_some()
        || survey.answers.values().any(|status| !status.is_released && is_waiting(status))
}

fn address<'a>(survey: &'a ClusterStatus, name: &str) -> &'a str {
    survey.view.member(name).or_else(|| survey.members.get(name)).map_or("", |member| &member.address)
}

fn slot(survey: &ClusterStatus, name: &str) -> Slot {
    let machine = &survey.answers[name].machine;
    let address = address(survey, name);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    Slot {
        name: name.to_owned(),
        zone: survey.view.member(name).map(|member| member.zone.clone()).unwrap_or_default(),
        machine: if machine.is_empty() { host } else { machine }.to_owned(),
        has_failed: false,
    }
}

fn participant(survey: &ClusterStatus, name: &str) -> Participant {
    let Status { instance, listens, .. } = survey.answers[name];
    Participant { name: name.to_owned(), instance, address: address(survey, name).to_owned(), listens }
}
