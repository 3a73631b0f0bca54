//! Derives the next layout from the cluster's status, and which node should put it into effect.

use std::collections::BTreeSet;

use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_ring::State;

use crate::layout::cluster_status::ClusterStatus;
use crate::layout::domains::Domain;
use crate::layout::recovery::{Base, held_by};
use crate::layout::target::{Target, TargetChoice};
use crate::layout::{Epoch, Instance, Layout, Participant, Slot};
use crate::wire::message::Status;

/// What a round is for. Each also follows the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Intent {
    FollowMembership,
    Flush,
    /// Stops waiting for the nodes that have stopped gracefully.
    ScaleDown,
    /// Excludes one end of this link, even at the cost of its entries (L6).
    Resolve(BrokenLink),
}

/// How a plan treats writes that have not committed. A migration cannot complete while there are any (L4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PendingWrites {
    /// Before a round: it will hold new writes back, and wait for the pending ones.
    WillDrain,
    /// In the round, after that wait.
    AsReported,
}

/// Two nodes that answer this one, but of which the first cannot reach the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BrokenLink {
    pub(super) from: Instance,
    pub(super) to: Instance,
}

/// The node that runs rounds: one that serves and reaches the most others. So a broken link is judged by a third node.
/// Nodes with entries come first, and ties go to the first by name.
pub(super) fn coordinator(cluster: &ClusterStatus) -> Option<&str> {
    let serving = cluster.answers.iter().filter(|(_, status)| status.serves);
    let best = serving.min_by_key(|(name, status)| {
        let confirmed = status.active.filter(|_| status.is_confirmed);
        let layout = confirmed.and_then(|held| cluster.layouts.get(&held.epoch));
        let is_holder = layout.is_some_and(|layout| layout.uses(name));
        (!is_holder, status.unreachable.len())
    });
    best.map(|(name, _)| name.as_str())
}

pub(super) fn broken_links(cluster: &ClusterStatus) -> Vec<BrokenLink> {
    let mut links = Vec::new();
    for from in cluster.answers.values().filter(|status| !status.is_released) {
        let unreachable = from.unreachable.iter().filter_map(|name| cluster.answers.get(name));
        for to in unreachable.filter(|status| !status.is_released) {
            links.push(BrokenLink { from: from.instance, to: to.instance });
        }
    }
    links
}

pub(super) fn next(
    cluster: &ClusterStatus,
    base: Base<'_>,
    epoch: Epoch,
    intent: Intent,
    writes: PendingWrites,
) -> Layout {
    let empty = Layout::default();
    let before = if let Base::Layout(layout) = base { layout } else { &empty };
    let candidates = Candidates { cluster, before, excluded: excluded(cluster, before, intent) };
    let mut layout = Layout {
        epoch,
        parent: matches!(base, Base::Layout(_)).then_some(before.epoch),
        generation: before.generation,
        inherits: false,
        view: cluster.own().view,
        roster: (!cluster.has_mixed_lists()).then_some(cluster.own().roster),
        participants: Vec::new(),
        current: before.current.clone(),
        target: Vec::new(),
        shortage: None,
    };
    // This is the failover: the placement skips a failed slot, so its keys' backups become their primaries.
    for slot in &mut layout.current {
        slot.has_failed |= candidates.intact(&slot.name).is_none();
    }

    let wanted = cluster.answers.keys().filter(|name| candidates.should_hold_entries(name));
    let desired: Vec<Slot> = wanted.map(|name| slot(cluster, name)).collect();
    if layout.holders().next().is_none() {
        // No entries are left, so there is nothing to migrate.
        layout.generation = epoch;
        layout.current = desired;
    } else if intent == Intent::Flush {
        layout.generation = epoch;
        if !desired.is_empty() {
            layout.current = desired;
        }
    } else {
        let is_scaled_down = intent == Intent::ScaleDown;
        let choice = TargetChoice { cluster, before, current: &layout.current, is_scaled_down };
        let Target { slots, shortage } = choice.choose(desired);
        layout.shortage = shortage;
        if candidates.has_migrated_to(&slots, writes) {
            layout.current = slots;
        } else if layout.current != slots {
            // The missing copies are restored only when the migration completes.
            layout.shortage = shortage.or(before.shortage);
            layout.target = slots;
        }
    }

    let participants =
        cluster.answers.keys().filter(|name| layout.uses(name) || candidates.serves_clients(name));
    layout.participants = participants.map(|name| participant(cluster, name)).collect();
    layout
}

/// True if `next` differs from its base, or a participant needs a round before it serves.
pub(super) fn is_needed(cluster: &ClusterStatus, base: Base<'_>, next: &Layout) -> bool {
    let Base::Layout(base) = base else { return !next.current.is_empty() };
    let waits_for_round = |status: &Status| {
        let is_confirmed = status.is_confirmed && status.has_activated(base.epoch);
        status.pending.is_some() || (status.serves && !is_confirmed)
    };
    base.current != next.current
        || base.target != next.target
        || base.is_short_of_memory() != next.is_short_of_memory()
        || base.participants != next.participants
        || (base.generation != next.generation && !next.current.is_empty())
        || base.roster.is_some() != next.roster.is_some()
        || cluster.answers.values().any(|status| !status.is_released && waits_for_round(status))
}

/// Which roles the nodes can have in the layout after `before`.
struct Candidates<'a> {
    cluster: &'a ClusterStatus,
    before: &'a Layout,
    excluded: BTreeSet<Instance>,
}

impl Candidates<'_> {
    /// The status of a node that can take part.
    fn available(&self, name: &str) -> Option<&Status> {
        let status = self.cluster.answers.get(name)?;
        let is_member = matches!(self.cluster.state(name), Some(State::Active | State::Draining));
        (is_member && !status.is_released && !self.excluded.contains(&status.instance)).then_some(status)
    }

    /// The status of an available node that has all entries which the layout gives it.
    fn intact(&self, name: &str) -> Option<&Status> {
        self.available(name).filter(|status| {
            held_by(self.cluster, status).is_some_and(|held| held.epoch == self.before.epoch)
                && self.before.uses(name)
                && self.before.includes(status.instance)
        })
    }

    fn should_hold_entries(&self, name: &str) -> bool {
        let Some(status) = self.available(name) else { return false };
        if self.cluster.state(name) != Some(State::Active) || status.is_leaving {
            return false;
        }
        // Entries move away from a node without a lease only when it has had time to get one, as this node has.
        let may_regain_lease = status.lease_age.min(self.cluster.own().lease_age) <= self.cluster.bound;
        status.serves || (may_regain_lease && self.intact(name).is_some())
    }

    /// True if a node takes part even without entries, so that it gets hot copies and notices.
    fn serves_clients(&self, name: &str) -> bool {
        self.available(name).is_some_and(|status| status.has_lease && (!status.is_leaving || status.listens))
    }

    /// L4: true if these nodes are the target of a migration, and have all entries.
    fn has_migrated_to(&self, desired: &[Slot], writes: PendingWrites) -> bool {
        let is_done = |status: &Status| {
            (status.has_transferred || is_off(Rule::TransferFirst))
                && status.has_activated(self.before.epoch)
                && (status.is_drained || writes == PendingWrites::WillDrain)
        };
        !desired.is_empty()
            && self.before.target == desired
            && desired.iter().all(|slot| slot.has_failed || self.intact(&slot.name).is_some())
            && self.before.holders().all(|name| self.intact(name).is_some_and(is_done))
    }
}

/// Of the two ends of a broken link, the greater is excluded. The fields are compared in order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LinkEnd<'a> {
    is_outside_layout: bool,
    has_no_entries: bool,
    broken_links: usize,
    name: &'a str,
    instance: Instance,
}

/// L6: one end of each broken link. A participant is excluded only if the round is meant to resolve its link.
fn excluded(cluster: &ClusterStatus, before: &Layout, intent: Intent) -> BTreeSet<Instance> {
    let links = broken_links(cluster);
    let mut excluded = BTreeSet::new();
    for link in &links {
        if excluded.contains(&link.from) || excluded.contains(&link.to) {
            continue;
        }
        let touches =
            |link: &BrokenLink, status: &Status| link.from == status.instance || link.to == status.instance;
        let ends = cluster.answers.iter().filter(|(_, status)| touches(link, status));
        let ends = ends.map(|(name, status)| LinkEnd {
            is_outside_layout: !before.includes(status.instance),
            has_no_entries: !before.uses(name),
            broken_links: links.iter().filter(|link| touches(link, status)).count(),
            name,
            instance: status.instance,
        });
        if let Some(end) = ends.max()
            && (end.is_outside_layout || intent == Intent::Resolve(*link))
        {
            excluded.insert(end.instance);
        }
    }
    excluded
}

fn address<'a>(cluster: &'a ClusterStatus, name: &str) -> &'a str {
    cluster.view.member(name).or_else(|| cluster.members.get(name)).map_or("", |member| &member.address)
}

fn slot(cluster: &ClusterStatus, name: &str) -> Slot {
    let machine = &cluster.answers[name].machine;
    let address = address(cluster, name);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    Slot {
        name: name.to_owned(),
        zone: cluster.view.member(name).map(|member| Domain::named(&member.zone)).unwrap_or_default(),
        machine: Domain::named(if machine.is_empty() { host } else { machine }),
        has_failed: false,
    }
}

fn participant(cluster: &ClusterStatus, name: &str) -> Participant {
    let Status { instance, listens, .. } = cluster.answers[name];
    Participant { name: name.to_owned(), instance, address: address(cluster, name).to_owned(), listens }
}

#[cfg(test)]
mod tests;
