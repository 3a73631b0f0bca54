//! The conditions for a paused cluster and for deferred configuration.

use super::Facts;
use crate::decide::deferred::Deferral;
use crate::report::conditions::ConditionStatus::{False, True};
use crate::report::conditions::{CONFIGURATION_APPLIED, Finding, PAUSED, PROGRESSING, reason};

pub(super) fn paused(facts: &Facts<'_>) -> Finding {
    let (status, reason, message) = if facts.cluster.spec.is_paused() {
        (True, reason::PAUSED, "spec.managementState is Paused: nothing is created, repaired or replaced")
    } else {
        (False, reason::MANAGED, "")
    };
    Finding::new(PAUSED, status, reason, message)
}

/// The condition Progressing during a pause.
pub(super) fn paused_progress(facts: &Facts<'_>) -> Option<Finding> {
    let message = "nothing changes while spec.managementState is Paused";
    facts.cluster.spec.is_paused().then(|| Finding::new(PROGRESSING, False, reason::PAUSED, message))
}

pub(super) fn configuration(facts: &Facts<'_>) -> Option<Finding> {
    let (reason, message) = match facts.deferred? {
        Deferral::Paused => {
            let until = "the previous configuration stays in effect while spec.managementState is Paused";
            (reason::PAUSED, format!("the spec has changed; {until}"))
        }
        Deferral::PodsTooSmall(pods) => {
            let until = "the previous configuration stays in effect until they are replaced";
            let pods = pods.join(", ");
            (
                reason::MEMORY_PENDING,
                format!("the groups' budgets need more memory than {pods} have; {until}"),
            )
        }
        Deferral::SecretsMissing(nodes) => {
            let why = if facts.pending.is_empty() {
                let nodes = nodes.join(", ");
                format!("the Secrets of databases and loaders have not reached {nodes} yet")
            } else {
                facts.pending.join("; ")
            };
            (
                reason::SECRET_PENDING,
                format!(
                    "{why}; the previous configuration stays in effect for the groups that depend on them"
                ),
            )
        }
    };
    Some(Finding::new(CONFIGURATION_APPLIED, False, reason, message))
}
