//! The Progressing condition: the scaling or rollout in progress, and why it is blocked.

use groupcache_crds::CacheCluster;
use groupcache_ring::{Member, State};

use super::{Facts, deferred, degraded, peers, served};
use crate::decide::capacity::SURGE_TIMEOUT;
use crate::decide::surge::Surge;
use crate::observe::pods::UNSCHEDULABLE;
use crate::report::conditions::ConditionStatus::{False, True};
use crate::report::conditions::{Finding, PROGRESSING, reason};

pub(super) fn condition(facts: &Facts<'_>) -> Finding {
    let finding = |status, reason, message| Finding::new(PROGRESSING, status, reason, message);
    let replicas = facts.replicas();
    let set = facts.statefulset.status.as_ref();
    let is_processed =
        set.and_then(|status| status.observed_generation) == facts.statefulset.metadata.generation;
    let alive = facts.pods.iter().filter(|pod| !pod.terminating);
    if let Some(paused) = deferred::paused_progress(facts) {
        return paused;
    }
    if let Some((_, text)) = degraded::problems(facts) {
        return finding(False, reason::STALLED, text);
    }
    let present = alive.clone().count();
    let ready = alive.filter(|pod| pod.ready).count();
    if !is_processed {
        return finding(
            True,
            reason::RECONCILING,
            "the StatefulSet controller has not processed the change yet".to_owned(),
        );
    }
    let surge = Surge::of(facts.statefulset);
    if let Some((cause, text)) = degraded::first_problem(facts).filter(|_| ready < replicas) {
        if cause == UNSCHEDULABLE && surge == Surge::Added {
            let seconds = SURGE_TIMEOUT.as_secs();
            let message =
                format!("waiting up to {seconds} s for room before the surge pod is given up: {text}");
            return finding(True, reason::ROLLING_OUT, message);
        }
        return finding(False, reason::STALLED, text);
    }
    if let Some(text) = peers::failure(facts) {
        return finding(False, reason::STALLED, text);
    }
    let taking_over = taking_over(facts).map(|names| format!("; handoff in progress: {names}"));
    let taking_over = taking_over.unwrap_or_default() + &left_behind(facts);
    if facts.pods.len() != replicas && surge == Surge::Idle {
        let leftover = served::waits_for_leftover(facts).map(|why| format!("; {why}")).unwrap_or_default();
        let message = format!("{present} pods exist, {replicas} are desired{taking_over}{leftover}");
        return finding(True, reason::SCALING, message);
    }
    if facts.outdated > 0 || surge != Surge::Idle {
        let surge = match surge {
            Surge::Idle => String::new(),
            Surge::Added => "; with a surge pod".to_owned(),
            Surge::Skipped { cause, .. } => format!("; without a surge pod: {cause}"),
        };
        let blocked = facts.blocked.map(|why| format!("; {why}")).unwrap_or_default();
        let message = format!("pods with an old template: {}{taking_over}{blocked}{surge}", facts.outdated);
        return finding(True, reason::ROLLING_OUT, message);
    }
    if ready < replicas {
        return finding(True, reason::WAITING_FOR_PODS, format!("{ready} of {replicas} pods are ready"));
    }
    let active = facts.in_state(State::Active).count();
    if active != facts.members().count() {
        let others = facts.members().count() - active;
        return finding(True, reason::RING_CHANGING, format!("members joining or leaving: {others}"));
    }
    // A change is complete only once all nodes work. After that, a fault counts only if it lasts.
    if let Some(text) = peers::pending(facts).filter(|_| !was_complete(facts.cluster)) {
        return finding(True, reason::WAITING_FOR_PODS, text);
    }
    let waits = facts.waits.map(|waits| format!("; {waits}")).unwrap_or_default();
    finding(False, reason::COMPLETE, format!("{replicas} nodes are in the ring{waits}{taking_over}"))
}

/// A remark on the entries that the latest handoff has lost; empty if there are none.
fn left_behind(facts: &Facts<'_>) -> String {
    let reports = facts.members().filter_map(|member| facts.reports.get(&member.pod_uid));
    match reports.map(|report| report.handoff.left_behind).fold(0, u64::saturating_add) {
        0 => String::new(),
        entries => format!("; entries left behind by the last handoff: {entries}"),
    }
}

/// The names of the members that are receiving a handoff, with their progress.
fn taking_over(facts: &Facts<'_>) -> Option<String> {
    let describe = |member: &Member| {
        let report = facts.reports.get(&member.pod_uid).filter(|report| report.taking_over)?;
        Some(match report.handoff.percent {
            0 => member.name.clone(),
            percent => format!("{} ({percent}%)", member.name),
        })
    };
    let names: Vec<String> = facts.members().filter_map(describe).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

fn was_complete(cluster: &CacheCluster) -> bool {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|old| old.type_ == PROGRESSING && old.reason == reason::COMPLETE)
}
