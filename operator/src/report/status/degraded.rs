//! The Degraded condition: the most serious failure that needs user action.

use super::{Facts, peers, subject};
use crate::observe::pods::{NOT_READY, PEERS_UNREACHABLE};
use crate::report::conditions::ConditionStatus::{False, True};
use crate::report::conditions::{DEGRADED, Finding, reason};

pub(super) fn condition(facts: &Facts<'_>) -> Finding {
    let finding = |status, reason, message| Finding::new(DEGRADED, status, reason, message);
    if let Some((reason, text)) = first_problem(facts) {
        return finding(True, reason, text);
    }
    if !facts.guarded.is_empty() {
        return finding(True, reason::MEMBERS_MISSING, missing_members(facts));
    }
    if let Some(text) = peers::failure(facts) {
        return finding(True, PEERS_UNREACHABLE, text);
    }
    let stuck = facts.pods.iter().filter(|pod| pod.stuck && !pod.terminating);
    let stuck: Vec<&str> = stuck.map(|pod| pod.name.as_str()).collect();
    if !stuck.is_empty() {
        let text = format!(
            "{} not been ready for a minute or more; see the events of the pods{}",
            subject(&stuck),
            peers::unreachable_pod(facts)
        );
        return finding(True, NOT_READY, text);
    }
    finding(False, reason::AS_EXPECTED, String::new())
}

pub(super) fn problems(facts: &Facts<'_>) -> Option<(&'static str, String)> {
    let first = facts.problems.first()?;
    let texts: Vec<&str> = facts.problems.iter().map(|problem| problem.text.as_str()).collect();
    Some((first.reason, texts.join("; ")))
}

pub(super) fn first_problem(facts: &Facts<'_>) -> Option<(&'static str, String)> {
    problems(facts).or_else(|| first_pod_problem(facts))
}

fn first_pod_problem(facts: &Facts<'_>) -> Option<(&'static str, String)> {
    let mut problems = facts.pods.iter().filter_map(|pod| pod.problem.as_ref().map(|p| (pod, p)));
    let (pod, problem) = problems.next()?;
    let more = problems.count();
    let more = if more > 0 { format!(" (and {more} more)") } else { String::new() };
    Some((problem.reason, format!("{} {}{more}", pod.name, problem.text)))
}

pub(super) fn missing_members(facts: &Facts<'_>) -> String {
    let names = facts.guarded.join(", ");
    format!(
        "{names} appear lost, but are a majority of the ring: they stay in it until the loss is confirmed"
    )
}
