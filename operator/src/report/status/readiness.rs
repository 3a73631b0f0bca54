//! The summary conditions Ready, Reconciling and Stalled. Helm, Flux and other kstatus-based tools use them to tell
//! whether a cluster matches its spec.

use groupcache_crds::CacheCluster;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use crate::observe::pods::PEERS_UNREACHABLE;
use crate::report::conditions::ConditionStatus::{False, True};
use crate::report::conditions::{
    AVAILABLE, CERTIFICATES_READY, CONFIGURATION_APPLIED, DEGRADED, Finding, PROGRESSING, READY, RECONCILING,
    STALLED, reason,
};

/// How long a failure must last before the cluster is stalled, like a Deployment's progress deadline. Tools give up at
/// that point, so allow time for an image to be pushed or a Kubernetes node to be added.
const PROGRESS_DEADLINE: SignedDuration = SignedDuration::from_mins(10);

/// The conditions of the previous status, without a Reconciling or Stalled of an earlier spec. The time of Reconciling
/// is thus when work on the current spec began, and a new spec gets the whole deadline.
pub(super) fn previous_conditions(cluster: &CacheCluster) -> Vec<Condition> {
    let mut conditions = cluster.status.as_ref().map(|status| status.conditions.clone()).unwrap_or_default();
    conditions.retain(|old| {
        old.observed_generation == cluster.metadata.generation
            || ![RECONCILING, STALLED].contains(&old.type_.as_str())
    });
    conditions
}

/// The summary of these findings. `before` are the [`previous_conditions`].
pub(super) fn readiness(findings: &[Finding], before: &[Condition], now: Timestamp) -> Vec<Finding> {
    let invalid = findings.iter().find(|finding| finding.reason == reason::INVALID);
    let Some(open) = invalid.or_else(|| findings.iter().find(|finding| is_open(finding))) else {
        return vec![Finding::new(READY, True, reason::COMPLETE, "the cluster matches its spec")];
    };
    let is_degraded = findings.iter().any(|finding| finding.type_ == DEGRADED && finding.status == True);
    let was_stalled = before.iter().any(|old| old.type_ == STALLED);
    let is_overdue =
        has_lasted(before, DEGRADED, now) && (was_stalled || has_lasted(before, RECONCILING, now));
    let (type_, reason) = if invalid.is_some() || (is_degraded && is_overdue) {
        (STALLED, reason::STALLED)
    } else {
        (RECONCILING, reason::RECONCILING)
    };
    let message = format!("{}: {}", open.type_, open.message);
    vec![Finding::new(READY, False, reason, message.clone()), Finding::new(type_, True, reason, message)]
}

/// Whether a condition has been True for the whole deadline.
fn has_lasted(before: &[Condition], type_: &str, now: Timestamp) -> bool {
    let condition = before.iter().find(|old| old.type_ == type_ && old.status == True.as_str());
    condition.is_some_and(|old| now.duration_since(old.last_transition_time.0) >= PROGRESS_DEADLINE)
}

/// Whether this finding shows that the cluster does not match its spec yet.
fn is_open(finding: &Finding) -> bool {
    match finding.type_ {
        AVAILABLE => finding.status == False && finding.reason != reason::SCALED_TO_ZERO,
        PROGRESSING => ![reason::COMPLETE, reason::PAUSED].contains(&finding.reason),
        // Progressing does not show it while the cluster is paused.
        DEGRADED => finding.reason == PEERS_UNREACHABLE,
        CONFIGURATION_APPLIED | CERTIFICATES_READY => finding.status == False,
        _ => false,
    }
}
