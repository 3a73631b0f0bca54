//! The summary conditions Ready, Reconciling and Stalled. Helm, Flux and other kstatus-based tools use them to tell
//! whether a cluster matches its spec.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use crate::report::conditions::ConditionStatus::{False, True};
use crate::report::conditions::{
    AVAILABLE, CERTIFICATES_READY, CONFIGURATION_APPLIED, DEGRADED, Finding, PROGRESSING, READY, RECONCILING,
    STALLED, reason,
};

/// How long a failure must last before the cluster is stalled, like a Deployment's progress deadline. Tools give up at
/// that point, so allow time for an image to be pushed or a Kubernetes node to be added.
const PROGRESS_DEADLINE: SignedDuration = SignedDuration::from_mins(10);

/// The summary of these findings. `before` are the conditions of the previous status.
pub(super) fn readiness(findings: &[Finding], before: &[Condition], now: Timestamp) -> Vec<Finding> {
    let invalid = findings.iter().find(|finding| finding.reason == reason::INVALID);
    let Some(open) = invalid.or_else(|| findings.iter().find(|finding| is_open(finding))) else {
        return vec![Finding::new(READY, True, reason::COMPLETE, "the cluster matches its spec")];
    };
    let is_degraded = findings.iter().any(|finding| finding.type_ == DEGRADED && finding.status == True);
    let since = before.iter().find(|old| old.type_ == DEGRADED && old.status == True.as_str());
    let has_lasted =
        since.is_some_and(|old| now.duration_since(old.last_transition_time.0) >= PROGRESS_DEADLINE);
    let (type_, reason) = if invalid.is_some() || (is_degraded && has_lasted) {
        (STALLED, reason::STALLED)
    } else {
        (RECONCILING, reason::RECONCILING)
    };
    let message = format!("{}: {}", open.type_, open.message);
    vec![Finding::new(READY, False, reason, message.clone()), Finding::new(type_, True, reason, message)]
}

/// Whether this finding shows that the cluster does not match its spec yet.
fn is_open(finding: &Finding) -> bool {
    match finding.type_ {
        AVAILABLE => finding.status == False && finding.reason != reason::SCALED_TO_ZERO,
        PROGRESSING => ![reason::COMPLETE, reason::PAUSED].contains(&finding.reason),
        CONFIGURATION_APPLIED | CERTIFICATES_READY => finding.status == False,
        _ => false,
    }
}
