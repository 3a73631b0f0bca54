//! Chooses the voters: an odd number of Active members, so that no zone, or else no machine, has a majority of them.

use std::collections::HashMap;

use groupcache_ring::snapshot::MAX_VOTERS;
use groupcache_ring::{Member, PreviousMembership, Snapshot, State};

use crate::endpoint::Endpoint;
use crate::report::Report;

/// The fewest voters that tolerate the loss of one.
const MIN_TOLERANT: usize = 3;

/// What the choice needs to know about the nodes besides their membership, by pod uid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nodes(HashMap<String, Node>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Node {
    machine: String,
    health: Health,
}

/// Whether a node would renew leases as a voter. The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    /// It is ready, and Active since the settled membership, so its first staleness bound is over (G4).
    Established,
    /// It responds, but may be too new, or may not reach its peers.
    Responding,
    /// It does not respond, or a new leader has not reached it yet.
    Unknown,
}

impl Nodes {
    /// The nodes with these endpoints and reports. `in_effect` are the memberships in effect.
    #[must_use]
    pub fn observe(
        endpoints: &[Endpoint],
        reports: &HashMap<String, Report>,
        in_effect: &[PreviousMembership],
    ) -> Self {
        let mut nodes = HashMap::new();
        for endpoint in endpoints {
            let uid = &endpoint.pod_uid;
            let report = reports.get(uid).filter(|report| report.unreachable.is_none());
            let health = if report.is_none_or(|report| report.applied.is_none()) {
                Health::Unknown
            } else if endpoint.serving && in_effect.iter().all(|one| is_active_in(&one.members, uid)) {
                Health::Established
            } else {
                Health::Responding
            };
            nodes.insert(uid.clone(), Node { machine: endpoint.machine.clone(), health });
        }
        Nodes(nodes)
    }
}

fn is_active_in(members: &[Member], uid: &str) -> bool {
    members.iter().any(|member| member.pod_uid == uid && member.state == State::Active)
}

/// An Active member.
#[derive(Clone, Copy, Debug)]
struct Candidate<'a> {
    name: &'a str,
    zone: &'a str,
    machine: &'a str,
    health: Health,
    is_voter: bool,
    was_active: bool,
}

impl<'a> Candidate<'a> {
    fn new(member: &'a Member, nodes: &'a Nodes, before: Option<&Snapshot>) -> Self {
        let node = nodes.0.get(&member.pod_uid);
        let former = before.and_then(|before| before.member(&member.name));
        Candidate {
            name: &member.name,
            zone: &member.zone,
            machine: node.map_or("", |node| &node.machine),
            health: node.map_or(Health::Unknown, |node| node.health),
            is_voter: before.is_some_and(|before| before.voters().contains(&member.name)),
            was_active: former
                .is_some_and(|former| former.state == State::Active && former.pod_uid == member.pod_uid),
        }
    }

    /// How many of `others` fail together with this one. All nodes with an unknown zone or machine may share one.
    fn neighbors(&self, domain: Domain, others: &[Candidate<'_>]) -> usize {
        match domain {
            Domain::Zone => others.iter().filter(|other| other.zone == self.zone).count(),
            Domain::Machine => others.iter().filter(|other| other.machine == self.machine).count(),
        }
    }
}

/// A kind of failure domain.
#[derive(Clone, Copy, Debug)]
enum Domain {
    Zone,
    Machine,
}

/// The sorted names of the voters: an odd number of Active members, at most seven.
///
/// An even number would need a larger quorum without tolerating more failures. Draining members never vote, because
/// they are about to stop. See `docs/design/membership.md` for the order of preference.
#[must_use]
pub fn choose(members: &[Member], nodes: &Nodes, before: Option<&Snapshot>) -> Vec<String> {
    let active = members.iter().filter(|member| member.state == State::Active);
    let candidates: Vec<Candidate<'_>> = active.map(|member| Candidate::new(member, nodes, before)).collect();
    if let Some(before) = before
        && must_stay(before, &candidates)
    {
        return before.voters().to_vec();
    }
    let current = before.map(Snapshot::voters).unwrap_or_default();
    let sets = sets_by_preference(&candidates);
    // Leases need a majority of the new voters at once, so a better spread must not cost the quorum now.
    let usable = sets.iter().find(|set| names(set) == current || has_established_majority(set));
    usable.or(sets.first()).map(|set| names(set)).unwrap_or_default()
}

/// While the Active members stay the same, the voters change only if all of them are established. A failed probe or a
/// new leader, which knows less about the nodes, therefore changes nothing.
fn must_stay(before: &Snapshot, candidates: &[Candidate<'_>]) -> bool {
    let active_before = before.members().iter().filter(|member| member.state == State::Active).count();
    !before.voters().is_empty()
        && active_before == candidates.len()
        && candidates.iter().all(|candidate| candidate.was_active)
        && candidates.iter().any(|candidate| candidate.health != Health::Established)
}

/// The sets that survive the loss of any zone, then those that survive the loss of any machine, each from the largest
/// to the smallest. The last is the largest set, however it is spread.
fn sets_by_preference<'a>(candidates: &[Candidate<'a>]) -> Vec<Vec<Candidate<'a>>> {
    let most = candidates.len().min(MAX_VOTERS);
    let most = if most.is_multiple_of(2) { most.saturating_sub(1) } else { most };
    let mut sets = Vec::new();
    for domain in [Domain::Zone, Domain::Machine] {
        for size in (MIN_TOLERANT..=most).rev().step_by(2) {
            let set = pick(candidates, size, |candidate, set| {
                let may_vote = candidate.is_voter || candidate.health != Health::Unknown;
                may_vote && candidate.neighbors(domain, set) < size / 2
            });
            if set.len() == size {
                sets.push(set);
            }
        }
    }
    sets.push(pick(candidates, most, |_, _| true));
    sets
}

/// Adds the best candidate that `may_join` the set, until it has this size or there is none. Current voters come first,
/// so the set changes as little as possible.
fn pick<'a>(
    candidates: &[Candidate<'a>],
    size: usize,
    may_join: impl Fn(&Candidate<'a>, &[Candidate<'a>]) -> bool,
) -> Vec<Candidate<'a>> {
    let mut set: Vec<Candidate<'a>> = Vec::new();
    while set.len() < size {
        let others = candidates.iter().filter(|candidate| set.iter().all(|one| one.name != candidate.name));
        let best = others.filter(|candidate| may_join(candidate, &set)).min_by_key(|candidate| {
            let in_zone = candidate.neighbors(Domain::Zone, &set);
            let on_machine = candidate.neighbors(Domain::Machine, &set);
            (
                !candidate.is_voter,
                candidate.health,
                !candidate.was_active,
                in_zone,
                on_machine,
                candidate.name,
            )
        });
        let Some(best) = best else { break };
        set.push(*best);
    }
    set
}

fn has_established_majority(set: &[Candidate<'_>]) -> bool {
    set.iter().filter(|candidate| candidate.health == Health::Established).count() * 2 > set.len()
}

fn names(set: &[Candidate<'_>]) -> Vec<String> {
    let mut names: Vec<String> = set.iter().map(|candidate| candidate.name.to_owned()).collect();
    names.sort();
    names
}

#[cfg(test)]
mod tests;
