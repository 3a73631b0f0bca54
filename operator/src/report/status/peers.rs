//! The messages about nodes that do not reach each other, or that the operator does not reach.

use groupcache_control::peer_check::{Fault, Health, HoldLimit};

use super::Facts;
use crate::decide::peers::{hold_limit, revision};
use crate::names::{CLUSTER_PORT, SKIP_PEER_CHECK};

/// How many faults a message lists, and how many nodes for each.
const MAX_LISTED: usize = 3;

/// The lasting faults, with their likely cause and the remedy.
pub(super) fn failure(facts: &Facts<'_>) -> Option<String> {
    let Health::Failed(faults) = &facts.peers.health else { return None };
    let held = held(facts);
    let mut faults = faults.clone();
    // If neither side reaches the other, the new pod's one fault says more than those of all old ones.
    faults.sort_by_key(|fault| !matches!(fault, Fault::Unreached { from, .. } if held.contains(from)));
    let mut text = format!(
        "{}. Check that NetworkPolicies and firewalls allow port {CLUSTER_PORT} between the pods and from the operator, for both ingress and egress (docs/operations/network-policies.md)",
        describe(&faults)
    );
    if !held.is_empty() {
        text = format!(
            "waiting to admit {}: {text}. To replace the working pods anyway, which may stop the cache, annotate the CacheCluster with {SKIP_PEER_CHECK}={}",
            list(&held, ", "),
            revision(facts.statefulset).unwrap_or("REVISION")
        );
    } else if hold_limit(facts.cluster, facts.statefulset) == HoldLimit::Skipped {
        text = format!(
            "pods are admitted and replaced because of the annotation {SKIP_PEER_CHECK}, although {text}"
        );
    }
    // Last, because a long message is cut off.
    for fault in &faults {
        if let Fault::Unreached { from, error, .. } = fault
            && !error.is_empty()
        {
            return Some(format!("{text}. {from} reports: {error}"));
        }
    }
    Some(text)
}

/// The sorted names of the pods that are held.
pub(super) fn held(facts: &Facts<'_>) -> Vec<String> {
    let held = facts.live().filter(|endpoint| facts.peers.held.contains(&endpoint.pod_uid));
    let mut names: Vec<String> = held.map(|endpoint| endpoint.name.clone()).collect();
    names.sort();
    names
}

/// The faults that are not lasting yet.
pub(super) fn pending(facts: &Facts<'_>) -> Option<String> {
    let Health::Pending(faults) = &facts.peers.health else { return None };
    Some(describe(faults))
}

/// A message suffix about a pod that is not ready and does not answer the operator; empty if there is none. Such a pod
/// may be waiting for its first membership.
pub(super) fn unreachable_pod(facts: &Facts<'_>) -> String {
    for pod in facts.pods.iter().filter(|pod| pod.stuck && !pod.terminating) {
        if let Some(error) = facts.reports.get(&pod.uid).and_then(|report| report.unreachable.as_ref()) {
            return format!(
                "; if {} is running, check that the operator may connect to its port {CLUSTER_PORT}: {error}",
                pod.name
            );
        }
    }
    String::new()
}

fn describe(faults: &[Fault]) -> String {
    let mut texts = Vec::new();
    let mut without_lease = Vec::new();
    for fault in faults {
        match fault {
            Fault::Unreached { from, to, .. } => {
                texts.push(format!("{from} has not reached {} on port {CLUSTER_PORT}", list(to, ", ")));
            }
            Fault::NoReport(name) => {
                texts.push(format!("the operator has not reached {name} on port {CLUSTER_PORT}"));
            }
            Fault::NoLease(name) => without_lease.push(name.clone()),
        }
    }
    let mut parts = Vec::new();
    if !texts.is_empty() {
        parts.push(list(&texts, "; "));
    }
    if !without_lease.is_empty() {
        parts.push(format!("{} cannot cache without a read lease", list(&without_lease, ", ")));
    }
    parts.join("; ")
}

fn list(items: &[String], separator: &str) -> String {
    let (listed, others) = items.split_at(items.len().min(MAX_LISTED));
    let listed = listed.join(separator);
    if others.is_empty() { listed } else { format!("{listed} (and {} more)", others.len()) }
}
