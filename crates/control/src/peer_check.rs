//! Checks that nodes reach each other, which the operator cannot tell from reaching them itself.
//!
//! A member *works* if it is ready, holds a read lease and has reached most Active members. The lease alone proves
//! nothing, because a lone voter renews its own. A Joining node has no lease, so it is *held* until it and every
//! working member have reached each other: it owns no keys and is not ready. If no member works, there is nothing to
//! protect, and the new pods may be the repair. See `docs/design/membership.md`.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use groupcache_proto::cluster::Connectivity;
use groupcache_ring::{Member, State};
use tokio::time::Instant;

use crate::endpoint::Endpoint;
use crate::expiry::NextExpiry;
use crate::ledger::Ledger;
use crate::report::Report;

/// A fault is lasting after this time and [`DELAY_BOUNDS`]. It allows for a network plugin that admits a pod late.
const DELAY: Duration = Duration::from_secs(30);
/// In staleness bounds: a failover takes one for the membership to settle, and one for a new voter to renew leases.
const DELAY_BOUNDS: u32 = 3;

/// The timers of the check, kept between two steps. A new leader restarts them.
#[derive(Clone, Debug, Default)]
pub struct PeerCheck {
    /// By pod uid.
    timers: HashMap<String, NodeTimers>,
    none_works_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct NodeTimers {
    /// The boot id of the process that answers the operator, if one does.
    process: Option<u64>,
    /// Since when that has been so.
    since: Instant,
    without_lease_since: Option<Instant>,
}

/// The input of a check.
#[derive(Clone, Copy, Debug)]
pub struct PeerCheckInput<'a> {
    /// The current time.
    pub now: Instant,
    /// The ledger before this step.
    pub ledger: Option<&'a Ledger>,
    /// Every node that has an address.
    pub endpoints: &'a [Endpoint],
    /// The last report of each node, by pod uid.
    pub reports: &'a HashMap<String, Report>,
    /// How long a new node may be held.
    pub limit: HoldLimit,
    /// Whether the status already reports lasting faults. Then all count as lasting, also for a new leader.
    pub is_reported: bool,
}

/// How long a new node may be held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldLimit {
    /// Until it and the working members reach each other.
    UntilReached,
    /// Only until that fault is lasting, because a cluster of one replica needs no peer.
    UntilLasting,
    /// Not at all, because the user says that the old pods are at fault.
    Skipped,
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerCheckOutcome {
    /// The uids of the pods that must neither own keys nor be ready.
    pub held: HashSet<String>,
    /// The uids of the Active members that answer but do not work, although others do. A rollout waits for those that
    /// have its template, because a node may reach its peers and still get no lease.
    pub not_working: HashSet<String>,
    /// Whether the nodes can cache and invalidate.
    pub health: Health,
    /// When the next check is due even if nothing changes.
    pub recheck_after: Option<Duration>,
}

/// Whether the nodes can cache and invalidate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// No fault is known.
    #[default]
    Working,
    /// There are faults, but any start or failover has them for a moment.
    Pending(Vec<Fault>),
    /// These faults are lasting.
    Failed(Vec<Fault>),
}

/// Why a node may not work. Nodes are given by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A node has never connected to others, although they answer the operator.
    Unreached {
        /// The node.
        from: String,
        /// The others.
        to: Vec<String>,
        /// The error of one of its probes; empty if none has failed yet.
        error: String,
    },
    /// An Active member has no read lease.
    NoLease(String),
    /// A node is ready, but the operator has no report from it.
    NoReport(String),
}

impl PeerCheck {
    /// Checks the nodes, and updates the timers.
    pub fn update(&mut self, input: &PeerCheckInput<'_>) -> PeerCheckOutcome {
        let Some(ledger) = input.ledger else { return PeerCheckOutcome::default() };
        let members = ledger.snapshot.members();
        let delay = DELAY + ledger.bound() * DELAY_BOUNDS;
        let mut expiry = NextExpiry::new(input.now);
        let nodes = self.observe(input, members);

        let active_boots = active_boots(members, input.reports);
        let protected = self.protected(&nodes, &active_boots, delay, &mut expiry);
        let mut held = HashSet::new();
        for node in nodes.iter().filter(|node| !node.is_active) {
            let is_connected = protected.iter().all(|other| node.reaches(other) && other.reaches(node));
            let is_held = !is_connected
                && match input.limit {
                    HoldLimit::UntilReached => true,
                    HoldLimit::UntilLasting => expiry.is_running(node.timers.since + delay),
                    HoldLimit::Skipped => false,
                };
            if is_held {
                held.insert(node.endpoint.pod_uid.clone());
            }
        }
        let mut not_working = HashSet::new();
        if input.limit == HoldLimit::UntilReached && !protected.is_empty() {
            let answering = nodes.iter().filter(|node| node.is_active && node.answers());
            for node in answering.filter(|node| !node.works(&active_boots)) {
                not_working.insert(node.endpoint.pod_uid.clone());
            }
        }

        let all = faults(&nodes, |_| true);
        let lasting = faults(&nodes, |since| input.is_reported || !expiry.is_running(since + delay));
        let health = if all.is_empty() {
            Health::Working
        } else if lasting.is_empty() {
            Health::Pending(all)
        } else {
            Health::Failed(lasting)
        };
        PeerCheckOutcome { held, not_working, health, recheck_after: expiry.nearest() }
    }

    /// The nodes that are not leaving, by name. Updates their timers, and forgets those of others.
    fn observe<'a>(&mut self, input: &PeerCheckInput<'a>, members: &[Member]) -> Vec<Node<'a>> {
        let states: HashMap<&str, State> = members.iter().map(|m| (m.pod_uid.as_str(), m.state)).collect();
        let before = std::mem::take(&mut self.timers);
        let now = input.now;
        let mut nodes = Vec::new();
        for endpoint in input.endpoints {
            let uid = &endpoint.pod_uid;
            let state = states.get(uid.as_str()).copied();
            if endpoint.terminating || state == Some(State::Draining) {
                continue;
            }
            let is_active = state == Some(State::Active);
            let report = input.reports.get(uid);
            let current = report.filter(|report| report.unreachable.is_none());
            let process = current.and_then(|report| report.applied).map(|applied| applied.boot);
            let mut timers = match before.get(uid) {
                Some(timers) if timers.process == process => *timers,
                _ => NodeTimers { process, since: now, without_lease_since: None },
            };
            let connectivity = current.and_then(|report| report.connectivity.as_ref());
            let lacks_lease = is_active && connectivity.is_some_and(|connectivity| !connectivity.has_lease);
            timers.without_lease_since = lacks_lease.then(|| timers.without_lease_since.unwrap_or(now));
            self.timers.insert(uid.clone(), timers);
            nodes.push(Node { endpoint, report, is_active, timers });
        }
        nodes.sort_by_key(|node| &node.endpoint.name);
        nodes
    }

    /// The members that a new node must reach.
    fn protected<'n, 'a>(
        &mut self,
        nodes: &'n [Node<'a>],
        active_boots: &[u64],
        delay: Duration,
        expiry: &mut NextExpiry,
    ) -> Vec<&'n Node<'a>> {
        let ready: Vec<&Node<'_>> =
            nodes.iter().filter(|node| node.is_active && node.endpoint.serving).collect();
        let working: Vec<&Node<'_>> = ready.iter().copied().filter(|node| node.works(active_boots)).collect();
        if ready.is_empty() || !working.is_empty() {
            self.none_works_since = None;
            return working;
        }
        // Making a node Active cannot be undone. So a pause of the voters, or of the operator's connections, must not
        // release one that is held.
        let since = *self.none_works_since.get_or_insert(expiry.now());
        if expiry.is_running(since + delay) { ready } else { Vec::new() }
    }
}

/// A node that is not leaving.
#[derive(Debug)]
struct Node<'a> {
    endpoint: &'a Endpoint,
    /// Its last report, even if it no longer answers. `None` until the first push has ended.
    report: Option<&'a Report>,
    is_active: bool,
    timers: NodeTimers,
}

impl Node<'_> {
    fn answers(&self) -> bool {
        self.timers.process.is_some()
    }

    fn boot(&self) -> Option<u64> {
        Some(self.report?.applied?.boot)
    }

    fn connectivity(&self) -> Option<&Connectivity> {
        self.report?.connectivity.as_ref()
    }

    /// A node that has rejected every push does not probe, and is assumed to reach all others.
    fn reaches(&self, other: &Node<'_>) -> bool {
        match self.connectivity() {
            Some(connectivity) => other.boot().is_some_and(|boot| has_reached(connectivity, boot)),
            None => self.boot().is_some(),
        }
    }

    /// Whether this member works if it is ready. One that a new leader has not asked yet is assumed to.
    fn works(&self, active_boots: &[u64]) -> bool {
        if !self.answers() {
            return self.report.is_none();
        }
        let Some(connectivity) = self.connectivity() else { return true };
        let is_reached = |boot: u64| self.boot() == Some(boot) || has_reached(connectivity, boot);
        let reached = active_boots.iter().filter(|boot| is_reached(**boot)).count();
        connectivity.has_lease && reached * 2 > active_boots.len()
    }
}

fn has_reached(connectivity: &Connectivity, boot: u64) -> bool {
    connectivity.reached.binary_search(&boot).is_ok()
}

/// The boot ids of the Active members. After a restart, a report has the new one before the ledger does.
fn active_boots(members: &[Member], reports: &HashMap<String, Report>) -> Vec<u64> {
    let mut boots = Vec::new();
    for member in members.iter().filter(|member| member.state == State::Active) {
        let applied = reports.get(&member.pod_uid).and_then(|report| report.applied);
        boots.push(applied.map_or(member.boot, |applied| applied.boot));
    }
    boots
}

/// The faults for whose start time `is_wanted` returns true.
fn faults(nodes: &[Node<'_>], mut is_wanted: impl FnMut(Instant) -> bool) -> Vec<Fault> {
    let mut faults = Vec::new();
    for node in nodes {
        let name = &node.endpoint.name;
        if !node.answers() {
            // An Active member keeps working without the operator, and a pod that is not ready may not be running.
            let needs_operator = node.report.is_none() || !node.is_active;
            if node.endpoint.serving && needs_operator && is_wanted(node.timers.since) {
                faults.push(Fault::NoReport(name.clone()));
            }
            continue;
        }
        let mut to = Vec::new();
        for other in nodes.iter().filter(|other| other.answers() && other.endpoint.name != *name) {
            if !node.reaches(other) && is_wanted(node.timers.since.max(other.timers.since)) {
                to.push(other.endpoint.name.clone());
            }
        }
        if !to.is_empty() {
            let error = node.connectivity().map(|it| it.probe_error.clone()).unwrap_or_default();
            faults.push(Fault::Unreached { from: name.clone(), to, error });
        }
        if node.timers.without_lease_since.is_some_and(&mut is_wanted) {
            faults.push(Fault::NoLease(name.clone()));
        }
    }
    faults
}

#[cfg(test)]
mod tests;
