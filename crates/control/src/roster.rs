//! Computes the members of the ring from the endpoints, the previous members and the nodes' reports.
//!
//! A pod is Joining as soon as it has an address. It becomes Active, ready or not, once a membership that lists it as
//! Joining has settled and it has acknowledged the latest version, unless it is [held](crate::peer_check). It is
//! Draining when it is terminating, is an excess pod, or its process is shutting down. It is removed when it is gone.
//!
//! A member that is not ready keeps its keys for [`GRACE_PERIOD`], so that a brief stall does not trigger rebalancing.
//! If more than half of the Active members would be lost at once, the endpoints may be wrong, so a guard keeps them for
//! [`GUARD_TIMEOUT`]. While no member is ready, those whose pods exist keep their keys. [`grace_period`] says when
//! a member gets its keys back.

pub mod grace_period;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use groupcache_ring::{Member, State, Version};
use tokio::time::Instant;

use crate::endpoint;
use crate::endpoint::Endpoint;
use crate::expiry::NextExpiry;
use crate::report::Report;
use crate::roster::grace_period::{GRACE_PERIOD, GracePeriod};

/// How long the first members wait for each other, so that a ring starts with one membership instead of several.
pub const FIRST_MEMBERS_WAIT: Duration = Duration::from_secs(5);
/// How long most of the ring must be missing before the missing members lose their keys.
pub const GUARD_TIMEOUT: Duration = Duration::from_secs(60);

/// Roster timers that persist between steps. A new leader restarts them.
#[derive(Clone, Debug, Default)]
pub struct RosterTimers {
    /// By pod uid.
    grace_periods: HashMap<String, GracePeriod>,
    /// When a member first became eligible to be the ring's first owner.
    first_since: Option<Instant>,
    guard_since: Option<Instant>,
    /// When the last member became unready. Once one recovers, `guard_since` starts and gives the others the full time.
    none_serves_since: Option<Instant>,
    /// The uids of the members that the guard kept in the last step.
    guarded: HashSet<String>,
}

/// The input for a roster.
#[derive(Clone, Copy, Debug)]
pub struct RosterInput<'a> {
    /// The current time.
    pub now: Instant,
    /// The members in the ledger.
    pub before: &'a [Member],
    /// The version of the ledger.
    pub version: Version,
    /// The uids of the Joining and Draining pods that every acting node knows. Only these may become owners.
    pub known_joining: &'a HashSet<String>,
    /// The uids of the pods that may not become owners, because they do not reach their peers.
    pub held: &'a HashSet<String>,
    /// Every endpoint, from an up-to-date list.
    pub endpoints: &'a [Endpoint],
    /// The last report of each node, by pod uid.
    pub reports: &'a HashMap<String, Report>,
    /// The desired number of members.
    pub replicas: usize,
    /// Pods with this ordinal or higher are excess pods: they drain and hand off their entries before they stop.
    pub staying: usize,
}

/// The members of the ring.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// Sorted by name.
    pub members: Vec<Member>,
    /// When the next step is due even if nothing changes: the end of the nearest timer.
    pub recheck_after: Option<Duration>,
    /// The names of members that the guard keeps although they appear lost.
    pub guarded: Vec<String>,
}

/// Computes the members, and updates the timers.
#[must_use]
pub fn roster(input: &RosterInput<'_>, timers: &mut RosterTimers) -> Roster {
    let present = one_per_name(input.endpoints, input.before);
    let uids: HashSet<&str> = present.values().map(|e| e.pod_uid.as_str()).collect();
    timers.retain(&uids);
    let mut expiry = NextExpiry::new(input.now);
    let may_start = may_start(input, &present, timers, &mut expiry);

    let mut members: BTreeMap<String, Member> = BTreeMap::new();
    for (name, endpoint) in &present {
        let before = input.before.iter().find(|m| m.name == *name && m.pod_uid == endpoint.pod_uid);
        let state = next_state(endpoint, before, input, may_start, timers, &mut expiry);
        members.insert((*name).to_owned(), member(endpoint, state, before, input.reports));
    }
    let guarded = guard(input, &mut members, timers, &mut expiry);
    Roster { members: members.into_values().collect(), recheck_after: expiry.nearest(), guarded }
}

/// The best guess at the members if the ledger was lost while nodes are running: every ready node, as an owner.
///
/// Starting from an empty ring would briefly take every key from its owner.
#[must_use]
pub fn serving_members(endpoints: &[Endpoint], reports: &HashMap<String, Report>) -> Vec<Member> {
    let present = one_per_name(endpoints, &[]);
    let serving = present.values().filter(|endpoint| endpoint.serving && !endpoint.terminating);
    serving.map(|endpoint| member(endpoint, State::Active, None, reports)).collect()
}

/// Picks one endpoint per name. If two pods briefly share a name, prefers the one that is not terminating, and then the
/// newer one.
fn one_per_name<'a>(endpoints: &'a [Endpoint], before: &[Member]) -> BTreeMap<&'a str, &'a Endpoint> {
    let known: HashSet<&str> = before.iter().map(|member| member.pod_uid.as_str()).collect();
    let rank = |e: &Endpoint| (!e.terminating, !known.contains(e.pod_uid.as_str()), e.pod_uid.clone());
    let mut present: BTreeMap<&str, &Endpoint> = BTreeMap::new();
    for endpoint in endpoints {
        let best = present.entry(&endpoint.name).or_insert(endpoint);
        if rank(endpoint) > rank(best) {
            *best = endpoint;
        }
    }
    present
}

fn next_state(
    endpoint: &Endpoint,
    before: Option<&Member>,
    input: &RosterInput<'_>,
    may_start: bool,
    timers: &mut RosterTimers,
    expiry: &mut NextExpiry,
) -> State {
    let report = input.reports.get(&endpoint.pod_uid).filter(|report| report.unreachable.is_none());
    // A process also stops without its pod, for example when the memory is resized in place.
    let is_stopping = endpoint.terminating || report.is_some_and(|report| report.draining);
    if is_stopping || is_excess(&endpoint.name, input.staying) {
        return State::Draining;
    }
    let is_same_process = report
        .and_then(|report| report.applied)
        .zip(before)
        .is_some_and(|(now, before)| now.boot == before.boot);
    match before.map(|member| member.state) {
        Some(State::Active) => active_or_demoted(endpoint, input, timers, expiry),
        // A scale-down was undone. The node still has its lease and its entries, which it would drop as Joining.
        Some(State::Draining) if is_same_process && input.known_joining.contains(&endpoint.pod_uid) => {
            State::Active
        }
        Some(State::Draining) => State::Joining,
        Some(State::Joining) if may_start && may_own(endpoint, input, timers, expiry) => State::Active,
        Some(State::Joining) | None => State::Joining,
    }
}

fn active_or_demoted(
    endpoint: &Endpoint,
    input: &RosterInput<'_>,
    timers: &mut RosterTimers,
    expiry: &mut NextExpiry,
) -> State {
    let uid = &endpoint.pod_uid;
    if endpoint.serving {
        timers.grace_periods.remove(uid);
        return State::Active;
    }
    let end = timers.grace_periods.entry(uid.clone()).or_default().end(input.reports.get(uid), input.now);
    if end.is_none_or(|end| expiry.is_running(end)) { State::Active } else { State::Joining }
}

fn may_own(
    endpoint: &Endpoint,
    input: &RosterInput<'_>,
    timers: &mut RosterTimers,
    expiry: &mut NextExpiry,
) -> bool {
    let uid = &endpoint.pod_uid;
    if !input.known_joining.contains(uid) || !input.is_up_to_date(uid) || input.held.contains(uid) {
        return false;
    }
    if endpoint.serving {
        timers.grace_periods.remove(uid);
    }
    let Some(grace_period) = timers.grace_periods.get_mut(uid) else { return true };
    let is_due =
        grace_period.next_attempt(input.reports.get(uid), input.now).is_some_and(|at| !expiry.is_running(at));
    if is_due {
        grace_period.note_attempt();
    }
    is_due
}

/// True for a pod that a StatefulSet with this number of replicas would not have.
#[must_use]
pub fn is_excess(name: &str, replicas: usize) -> bool {
    endpoint::ordinal(name).is_some_and(|ordinal| ordinal >= replicas)
}

/// Whether Joining members may become Active. False only while the ring has no owners and its first members are waiting
/// for the others, for at most [`FIRST_MEMBERS_WAIT`].
fn may_start(
    input: &RosterInput<'_>,
    present: &BTreeMap<&str, &Endpoint>,
    timers: &mut RosterTimers,
    expiry: &mut NextExpiry,
) -> bool {
    let staying = || present.values().copied().filter(|endpoint| !endpoint.terminating);
    let may_own = |endpoint: &Endpoint| {
        input.known_joining.contains(&endpoint.pod_uid) && input.is_up_to_date(&endpoint.pod_uid)
    };
    let no_owners = input.before.iter().all(|member| member.state == State::Joining);
    if !no_owners || !staying().any(may_own) {
        timers.first_since = None;
        return true;
    }
    let all_may_own = staying().all(may_own);
    all_may_own || !expiry.is_running(*timers.first_since.get_or_insert(input.now) + FIRST_MEMBERS_WAIT)
}

impl RosterInput<'_> {
    fn serves(&self, uid: &str) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.pod_uid == uid && endpoint.serving)
    }

    fn is_up_to_date(&self, uid: &str) -> bool {
        self.reports.get(uid).is_some_and(|report| report.has(self.version))
    }
}

/// Keeps Active members in the ring if too many would be lost at once, and returns their names.
fn guard(
    input: &RosterInput<'_>,
    members: &mut BTreeMap<String, Member>,
    timers: &mut RosterTimers,
    expiry: &mut NextExpiry,
) -> Vec<String> {
    let guarded_before = std::mem::take(&mut timers.guarded);
    let is_active = |m: &&Member| m.state == State::Active;
    let active_before = input.before.iter().filter(is_active).count();
    let active_now = members.values().filter(is_active).count();
    // If another pod has a member's name, the member is certainly gone: only then does the StatefulSet create a new
    // pod. A terminating member must leave, or it would never hand off its entries. Only the last owner stays.
    let may_drain = |now: &Member| now.state == State::Draining && active_now > 0;
    let lost: Vec<&Member> = input
        .before
        .iter()
        .filter(is_active)
        .filter(|m| {
            let now = members.get(&m.name);
            now.is_none_or(|now| now.pod_uid == m.pod_uid && now.state != State::Active && !may_drain(now))
        })
        .collect();
    // These lost members have a pod, which is not ready.
    let is_demoted = |m: &Member| members.get(&m.name).is_some_and(|now| now.state == State::Joining);
    let demoted: HashSet<&str> = lost.iter().filter(|m| is_demoted(m)).map(|m| m.name.as_str()).collect();
    let serving = members.values().filter(is_active).filter(|m| input.serves(&m.pod_uid)).count();
    let is_wanted = active_now >= input.replicas;
    let most_lost = lost.len() * 2 > active_before;
    // Probes do not all fail at the same moment, so unready members count here even during their grace period.
    let most_unready = (active_before - serving.min(active_before)) * 2 > active_before;
    if is_wanted || !(most_lost || (most_unready && !demoted.is_empty())) {
        timers.guard_since = None;
        timers.none_serves_since = None;
        // Probes do not recover at the same moment either: members that the guard kept get a full grace period.
        let late = |m: &&Member| demoted.contains(m.name.as_str()) && guarded_before.contains(&m.pod_uid);
        for member in lost.into_iter().filter(late).filter(|_| !is_wanted) {
            timers.grace_periods.entry(member.pod_uid.clone()).or_default().restart(input.now);
            expiry.is_running(input.now + GRACE_PERIOD);
            members.insert(member.name.clone(), member.clone());
        }
        return Vec::new();
    }
    let none_serves = serving == 0 && !demoted.is_empty();
    let (since, other) = if none_serves {
        (&mut timers.none_serves_since, &mut timers.guard_since)
    } else {
        (&mut timers.guard_since, &mut timers.none_serves_since)
    };
    *other = None;
    let is_over = !expiry.is_running(*since.get_or_insert(input.now) + GUARD_TIMEOUT);
    if is_over && !none_serves {
        return Vec::new();
    }
    // A ring without owners cannot serve, so members whose pods exist stay owners while no member is ready.
    let only_demoted = is_over || !most_lost;
    let addresses: HashSet<String> = members.values().map(|m| m.address.clone()).collect();
    let mut guarded = Vec::new();
    for member in lost {
        // If another pod has the address now, requests for the lost member would reach the wrong node.
        let moved = !members.contains_key(&member.name) && addresses.contains(&member.address);
        let keeps = if only_demoted { demoted.contains(member.name.as_str()) } else { !moved };
        if keeps {
            timers.guarded.insert(member.pod_uid.clone());
            // The Available condition reports the loss of a single-node cluster, so it is not listed as guarded.
            if active_before > 1 {
                guarded.push(member.name.clone());
            }
            members.insert(member.name.clone(), member.clone());
        }
    }
    guarded
}

fn member(
    endpoint: &Endpoint,
    state: State,
    before: Option<&Member>,
    reports: &HashMap<String, Report>,
) -> Member {
    let reported = reports.get(&endpoint.pod_uid).and_then(|report| report.applied);
    let boot = reported.map(|applied| applied.boot).or(before.map(|member| member.boot));
    Member {
        name: endpoint.name.clone(),
        pod_uid: endpoint.pod_uid.clone(),
        boot: boot.unwrap_or(0),
        address: endpoint.address.clone(),
        zone: endpoint.zone.clone(),
        state,
    }
}

impl RosterTimers {
    /// Removes pods that do not exist any more.
    fn retain(&mut self, present: &HashSet<&str>) {
        self.grace_periods.retain(|uid, _| present.contains(uid.as_str()));
    }
}

#[cfg(test)]
mod tests;
