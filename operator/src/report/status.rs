//! Computes the status of a cluster from its children, endpoints, ledger and the nodes' reports. Pure.

use std::collections::HashMap;

use groupcache_control::endpoint::Endpoint;
use groupcache_control::ledger::Ledger;
use groupcache_control::ledger::settle::Settlement;
use groupcache_control::peer_check::PeerCheckOutcome;
use groupcache_control::report::Report;
use groupcache_crds::CacheCluster;
use groupcache_crds::status::{CacheClusterStatus, Membership};
use groupcache_ring::{Member, State};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;

use crate::certificates;
use crate::decide::deferred::Deferral;
use crate::decide::plan::cluster_defaults::ClusterDefaults;
use crate::decide::surge;
use crate::names;
use crate::observe::pods::{NAME_TAKEN, PodFacts, Problem};
use crate::report::conditions::ConditionStatus::{False, True, Unknown};
use crate::report::conditions::{
    AVAILABLE, CONFIGURATION_APPLIED, DEGRADED, Finding, PROGRESSING, RECONCILING, RING_CONVERGED, STALLED,
    reason,
};

/// The state of a cluster, from which its status is computed.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The object with its previous status.
    pub cluster: &'a CacheCluster,
    /// The platform's defaults for its spec.
    pub defaults: &'a ClusterDefaults,
    /// The image of its nodes.
    pub image: &'a str,
    /// What the operator's new default image is waiting for.
    pub waits: Option<&'a str>,
    /// The StatefulSet from the API server.
    pub statefulset: &'a StatefulSet,
    /// The pods.
    pub pods: &'a [PodFacts],
    /// The names of pods that a deleted cluster of this name has left.
    pub leftover: &'a [String],
    /// The number of pods with an old template.
    pub outdated: usize,
    /// Why the next of them may not be replaced now.
    pub blocked: Option<&'a str>,
    /// The endpoints of the members Service.
    pub endpoints: &'a [Endpoint],
    /// The ledger.
    pub ledger: &'a Ledger,
    /// How far the membership has settled.
    pub settlement: &'a Settlement,
    /// The reports of the nodes, by pod uid.
    pub reports: &'a HashMap<String, Report>,
    /// Members that are kept in the ring although they appear lost.
    pub guarded: &'a [String],
    /// Whether the nodes reach each other.
    pub peers: &'a PeerCheckOutcome,
    /// Why children could not be applied.
    pub problems: &'a [Problem],
    /// The state of the certificates.
    pub certificates: &'a certificates::CertificateState,
    /// Why the spec's configuration is deferred, if it is.
    pub deferred: Option<&'a Deferral>,
    /// The user's Secrets that are missing or invalid, as text.
    pub pending: &'a [String],
    /// Validation errors in the spec's groups and loaders.
    pub spec_errors: &'a [String],
    /// The time of the reconcile.
    pub now: Timestamp,
}

/// The new status. Conditions keep the time of their last change.
#[must_use]
pub fn status(facts: &Facts<'_>) -> CacheClusterStatus {
    let before = &readiness::previous_conditions(facts.cluster);
    let generation = facts.cluster.metadata.generation;
    let mut findings = vec![
        facts.available(),
        facts.ring_converged(),
        progress::condition(facts),
        degraded::condition(facts),
        facts.configuration_applied(),
        secured::certificates_ready(facts.certificates),
        loaders::reachable(facts),
        deferred::paused(facts),
    ];
    let with_defaults = facts.defaults.fill(facts.cluster);
    findings.push(access::clients_restricted(&with_defaults, facts));
    findings.extend(access::mesh_admitted(&with_defaults));
    findings.extend(voters::spread(&facts.ledger.snapshot, facts.endpoints));
    findings.extend(feeds::changes_followed(facts));
    findings.extend(feeds::queries_verified(facts));
    findings.extend(shared::promises(facts));
    findings.extend(key_value::replicated(&facts.live_reports()));
    findings.extend(readiness::readiness(&findings, before, facts.now));
    let selector = names::selector(facts.cluster);
    let selector: Vec<String> = selector.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let alive = facts.pods.iter().filter(|pod| !pod.terminating);
    CacheClusterStatus {
        observed_generation: generation,
        replicas: count(alive.clone().count()),
        // An autoscaler copies this number into the spec while its metric is within the tolerance. It must therefore
        // neither rise with a surge pod or an excess pod, nor fall while a pod terminates for its replacement.
        scale_replicas: Some(count(facts.pods.len()).min(facts.cluster.spec.replicas)),
        ready_replicas: count(alive.clone().filter(|pod| pod.ready).count()),
        updated_replicas: count(alive.count().saturating_sub(facts.outdated)),
        selector: Some(selector.join(",")),
        image: Some(facts.image.to_owned()),
        endpoints: Some(served::endpoints(facts.cluster)),
        membership: Some(facts.membership()),
        groups: served::groups(facts),
        conditions: findings
            .into_iter()
            .map(|finding| finding.condition(before, generation, facts.now))
            .collect(),
    }
}

/// The previous status with problems that prevent any progress.
#[must_use]
pub fn without_ledger(cluster: &CacheCluster, problems: &[Problem], now: Timestamp) -> CacheClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    let generation = cluster.metadata.generation;
    let text = problems.iter().map(|problem| problem.text.as_str()).collect::<Vec<_>>().join("; ");
    let reason = problems.first().map_or(NAME_TAKEN, |problem| problem.reason);
    let mut findings = vec![
        Finding::new(PROGRESSING, False, reason::STALLED, text.clone()),
        Finding::new(DEGRADED, True, reason, text.clone()),
    ];
    // A cluster with a previous status may have nodes that serve. Without one, it has none yet.
    if !status.conditions.iter().any(|condition| condition.type_ == AVAILABLE) {
        findings.insert(0, Finding::new(AVAILABLE, False, reason::NO_NODE_SERVES, text));
    }
    let before = readiness::previous_conditions(cluster);
    findings.extend(readiness::readiness(&findings, &before, now));
    // These two conditions are present only while true.
    status.conditions.retain(|old| ![RECONCILING, STALLED].contains(&old.type_.as_str()));
    for finding in findings {
        let new = finding.condition(&before, generation, now);
        status.conditions.retain(|old| old.type_ != new.type_);
        status.conditions.push(new);
    }
    status.observed_generation = generation;
    status
}

impl Facts<'_> {
    fn available(&self) -> Finding {
        let finding = |status, reason, message| Finding::new(AVAILABLE, status, reason, message);
        let replicas = self.replicas();
        if replicas == 0 {
            return finding(False, reason::SCALED_TO_ZERO, "replicas is 0".to_owned());
        }
        let serving = self.members().filter(|member| self.serves(member)).count();
        if served::never_configured(self) {
            let text = "nodes have no configuration yet, and reject every Get; see ConfigurationApplied";
            return finding(False, reason::NEVER_CONFIGURED, text.to_owned());
        }
        if serving > 0 {
            return finding(True, reason::SERVING, format!("{serving} of {replicas} nodes serve"));
        }
        let why =
            degraded::first_problem(self).map_or_else(|| served::why_unavailable(self), |(_, text)| text);
        finding(False, reason::NO_NODE_SERVES, format!("no node of the ring is ready: {why}"))
    }

    fn ring_converged(&self) -> Finding {
        let finding = |status, reason, message| Finding::new(RING_CONVERGED, status, reason, message);
        let version = self.ledger.version();
        let live: Vec<&Endpoint> = self.live().collect();
        if live.is_empty() {
            let reason = if self.replicas() == 0 { reason::SCALED_TO_ZERO } else { reason::NO_NODES };
            let status = if self.replicas() == 0 { True } else { Unknown };
            return finding(status, reason, "the cluster has no nodes".to_owned());
        }
        let behind: Vec<String> = live.iter().filter_map(|endpoint| self.behind_reason(endpoint)).collect();
        if !behind.is_empty() {
            let message = format!("{}{}", behind.join("; "), self.blocked_change());
            return finding(False, reason::NOT_ACKNOWLEDGED, message);
        }
        let expected = shared::ring_hash(self);
        let different = live.iter().filter_map(|endpoint| {
            let applied = self.reports.get(&endpoint.pod_uid)?.applied?;
            let differs = applied.version == version && applied.ring_hash != expected;
            differs.then(|| {
                format!("{} has the ring hash {:016x}, not {expected:016x}", endpoint.name, applied.ring_hash)
            })
        });
        let different: Vec<String> = different.collect();
        if !different.is_empty() {
            return finding(False, reason::RINGS_DIFFER, different.join("; "));
        }
        if !self.guarded.is_empty() {
            return finding(False, reason::MEMBERS_MISSING, degraded::missing_members(self));
        }
        let joining: Vec<&str> = self.in_state(State::Joining).map(|member| member.name.as_str()).collect();
        if !joining.is_empty() {
            let when = if peers::held(self).is_empty() { "soon" } else { "once the nodes reach each other" };
            let message = format!("{} will own keys {when}{}", joining.join(", "), self.settling());
            return finding(False, reason::MEMBERS_JOINING, message);
        }
        if self.ledger.snapshot.settled() < self.ledger.membership_since {
            let since = self.ledger.membership_since;
            let message =
                format!("nodes may still be acting on a membership older than {since}{}", self.settling());
            return finding(False, reason::SETTLING, message);
        }
        finding(True, reason::CONVERGED, format!("{} nodes agree on {version}", live.len()))
    }

    fn configuration_applied(&self) -> Finding {
        let finding = |status, reason, message| Finding::new(CONFIGURATION_APPLIED, status, reason, message);
        if !self.spec_errors.is_empty() {
            let previous = if served::never_configured(self) {
                "nodes have no configuration yet"
            } else {
                "the previous configuration stays in effect"
            };
            let message = format!("{}; {previous}", self.spec_errors.join("; "));
            return finding(False, reason::INVALID, message);
        }
        if let Some(deferred) = deferred::configuration(self) {
            return deferred;
        }
        if !self.pending.is_empty() {
            let message = format!("{}; running pods are not changed", self.pending.join("; "));
            return finding(False, reason::SECRET_PENDING, message);
        }
        let refusals = self.live().filter_map(|endpoint| {
            let refusal = self.reports.get(&endpoint.pod_uid)?.refusal.as_ref()?;
            Some(format!(
                "{} rejects version {}: {}",
                endpoint.name,
                refusal.version,
                refusal.faults.join(", ")
            ))
        });
        let refusals: Vec<String> = refusals.collect();
        if !refusals.is_empty() {
            return finding(False, reason::REFUSED, refusals.join("; "));
        }
        let since = self.ledger.configuration_since;
        let has = |endpoint: &Endpoint| self.reports.get(&endpoint.pod_uid).is_some_and(|r| r.has(since));
        let behind: Vec<&str> = self.live().filter(|e| !has(e)).map(|e| e.name.as_str()).collect();
        if self.live().next().is_none() {
            return finding(Unknown, reason::NO_NODES, "the cluster has no nodes".to_owned());
        }
        if !behind.is_empty() {
            let message = format!("{} not acknowledged version {since} yet", subject(&behind));
            return finding(False, reason::PENDING, message);
        }
        let mut message = format!("{} nodes use the configuration", self.live().count());
        for warning in self.cluster.spec.settings().warnings() {
            message.push_str("; warning: ");
            message.push_str(&warning);
        }
        finding(True, reason::APPLIED, message)
    }

    fn membership(&self) -> Membership {
        let version = self.ledger.version();
        let has =
            |member: &&Member| self.reports.get(&member.pod_uid).is_some_and(|report| report.has(version));
        Membership {
            epoch: i64::try_from(version.epoch).unwrap_or(i64::MAX),
            sequence: i64::try_from(version.sequence).unwrap_or(i64::MAX),
            ring_hash: Some(format!("{:016x}", shared::ring_hash(self))),
            active: count(self.in_state(State::Active).count()),
            joining: count(self.in_state(State::Joining).count()),
            draining: count(self.in_state(State::Draining).count()),
            acknowledged: count(self.members().filter(has).count()),
            settled: Some(self.ledger.snapshot.settled().to_string()),
            priors: count(self.ledger.snapshot.previous_memberships().len()),
        }
    }

    /// The nodes that have not acknowledged the version in effect.
    #[must_use]
    pub fn unconverged(&self) -> usize {
        self.live().filter(|endpoint| self.behind_reason(endpoint).is_some()).count()
    }

    /// False while the cluster waits for something that may happen without an event.
    #[must_use]
    pub fn is_done(&self) -> bool {
        let is_complete =
            self.problems.is_empty() && self.pending.is_empty() && self.certificates.is_steady();
        is_complete
            && self.pods.iter().all(|pod| pod.ready && !pod.terminating)
            && self.blocked.is_none()
            && self.waits.is_none()
    }

    fn replicas(&self) -> usize {
        surge::effective_replicas(self.cluster, self.statefulset)
    }

    fn members(&self) -> impl Iterator<Item = &Member> {
        self.ledger.snapshot.members().iter()
    }

    fn in_state(&self, state: State) -> impl Iterator<Item = &Member> {
        self.members().filter(move |member| member.state == state)
    }

    /// Endpoints that do not terminate.
    fn live(&self) -> impl Iterator<Item = &Endpoint> {
        self.endpoints.iter().filter(|endpoint| !endpoint.terminating)
    }

    /// The names and reports of those that answer.
    fn live_reports(&self) -> Vec<(&str, &Report)> {
        let reports =
            self.live().filter_map(|endpoint| Some((&*endpoint.name, self.reports.get(&endpoint.pod_uid)?)));
        reports.filter(|(_, report)| report.unreachable.is_none()).collect()
    }

    fn serves(&self, member: &Member) -> bool {
        let endpoint = self.endpoints.iter().find(|endpoint| endpoint.pod_uid == member.pod_uid);
        member.state == State::Active && endpoint.is_some_and(|endpoint| endpoint.serving)
    }

    /// Why a node does not have the version in effect; `None` if it has.
    fn behind_reason(&self, endpoint: &Endpoint) -> Option<String> {
        let name = &endpoint.name;
        let version = self.ledger.version();
        let Some(report) = self.reports.get(&endpoint.pod_uid) else {
            return Some(format!("{name} has not been reached yet"));
        };
        if let Some(error) = &report.unreachable {
            return Some(format!("{name} cannot be reached: {error}"));
        }
        if let Some(refusal) = &report.refusal {
            return Some(format!(
                "{name} rejects version {}: {}",
                refusal.version,
                refusal.faults.join(", ")
            ));
        }
        match report.applied {
            Some(applied) if applied.version >= version => None,
            Some(applied) => Some(format!("{name} has version {}, not {version}", applied.version)),
            None => Some(format!("{name} has not been reached yet")),
        }
    }

    /// A message suffix that says what the ring is waiting for. It omits the remaining time, which would cause constant
    /// status writes.
    fn settling(&self) -> String {
        let waits = self.settlement.waits.as_ref().map(|wait| format!(": {wait}")).unwrap_or_default();
        format!("{waits}{}", self.blocked_change())
    }

    /// A message suffix that says that membership changes are blocked, if they are.
    fn blocked_change(&self) -> String {
        if !self.ledger.has_max_previous() {
            return String::new();
        }
        let earlier = self.ledger.snapshot.previous_memberships().len();
        format!("; membership changes are blocked until one of {earlier} previous memberships has settled")
    }
}

/// The names with `has` or `have`.
fn subject(names: &[&str]) -> String {
    let verb = if names.len() == 1 { "has" } else { "have" };
    format!("{} {verb}", names.join(", "))
}

fn count(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

mod access;
mod deferred;
mod degraded;
mod feeds;
mod key_value;
mod loaders;
mod peers;
mod progress;
mod readiness;
mod secured;
mod served;
mod shared;
mod voters;

#[cfg(test)]
mod tests;
