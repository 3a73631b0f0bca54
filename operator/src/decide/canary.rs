//! Selects the canary cluster for a change of the operator's defaults, such as a new node image.
//!
//! The other clusters follow once the canary serves, so a broken image costs one node of one cluster. This module is
//! pure: its state is in StatefulSet annotations, so a new leader resumes where the previous one stopped.

use jiff::{SignedDuration, Timestamp};

use crate::observe::pods::{
    CONTAINER_FAILED, CRASHING, IMAGE_PULL_FAILED, NOT_READY, OUT_OF_MEMORY, PEERS_UNREACHABLE,
};

/// Degraded reasons that the defaults may cause. The canary blocks the other clusters for as long as it has one of
/// them.
const CAUSED_BY_DEFAULTS: [&str; 6] =
    [IMAGE_PULL_FAILED, CRASHING, CONTAINER_FAILED, NOT_READY, OUT_OF_MEMORY, PEERS_UNREACHABLE];
/// How long a canary without such a failure blocks the others. It may be large, or its disruption budgets may forbid
/// all evictions. After this, another canary starts too.
const CANARY_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

/// What a cluster does with the operator's new defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CanaryDecision {
    /// It applies them.
    Follow,
    /// It applies them as the canary.
    Canary,
    /// It stays pinned to its current defaults until the described event.
    Wait(String),
}

/// A cluster with pods that use the operator's defaults, and that is not paused.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Candidate {
    /// Its namespace and name.
    pub name: String,
    /// The id of the defaults in its pod template.
    pub defaults: Option<String>,
    /// When it became the canary for these defaults. `None` if it is not a canary, or already serves with them.
    pub canary_since: Option<Timestamp>,
    /// The number of its pods.
    pub replicas: i32,
    /// Whether all of them are ready, and reach each other.
    pub ready: bool,
    /// Whether all of them have the current template.
    pub updated: bool,
    /// The reason of its condition Degraded, if that is True.
    pub failure: Option<String>,
}

impl Candidate {
    fn blocks(&self, now: Timestamp) -> bool {
        let has_failure =
            self.failure.as_deref().is_some_and(|failure| CAUSED_BY_DEFAULTS.contains(&failure));
        self.canary_since.is_some_and(|since| has_failure || now.duration_since(since) < CANARY_TIMEOUT)
    }
}

/// Decides what the cluster `name`, which does not have these defaults yet, does with them.
#[must_use]
pub fn decide(name: &str, defaults: &str, clusters: &[Candidate], now: Timestamp) -> CanaryDecision {
    let (with, without): (Vec<&Candidate>, Vec<&Candidate>) =
        clusters.iter().partition(|cluster| cluster.defaults.as_deref() == Some(defaults));
    if with.iter().any(|cluster| cluster.ready && cluster.updated) {
        return CanaryDecision::Follow;
    }
    let wait = |cluster: &Candidate| CanaryDecision::Wait(format!("{} serves with them", cluster.name));
    if let Some(canary) = with.into_iter().find(|cluster| cluster.blocks(now)) {
        return wait(canary);
    }
    // Prefer a cluster that was the canary for broken defaults: it has nothing to lose. Otherwise pick a healthy one,
    // because an existing failure would block the others. Avoid single-node clusters, which would lose everything.
    let able = without.into_iter().filter(|cluster| cluster.ready || cluster.canary_since.is_some());
    let order = |cluster: &&Candidate| {
        (cluster.canary_since.is_none(), cluster.replicas == 1, cluster.replicas, cluster.name.clone())
    };
    match able.min_by_key(order) {
        Some(canary) if canary.name != name => wait(canary),
        Some(_) => CanaryDecision::Canary,
        // All clusters are already failing, and the new defaults may fix them.
        None => CanaryDecision::Follow,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: &str = "2 node:2";

    fn now() -> Timestamp {
        "2026-01-01T01:00:00Z".parse().expect("a time")
    }

    fn cluster(name: &str) -> Candidate {
        let defaults = Some("1 node:1".to_owned());
        Candidate {
            name: name.into(),
            defaults,
            replicas: 3,
            ready: true,
            updated: true,
            ..Candidate::default()
        }
    }

    /// A cluster that became the canary this many minutes ago.
    fn canary(name: &str, minutes: i64, failure: Option<&str>) -> Candidate {
        Candidate {
            defaults: Some(NEW.into()),
            canary_since: Some(now() - SignedDuration::from_mins(minutes)),
            ready: failure.is_none(),
            updated: false,
            failure: failure.map(str::to_owned),
            ..cluster(name)
        }
    }

    /// The clusters that may use the new defaults, or the one that all others wait for.
    fn decisions(clusters: &[Candidate]) -> Vec<String> {
        let waiting = clusters.iter().filter(|cluster| cluster.defaults.as_deref() != Some(NEW));
        let text = |cluster: &Candidate| match decide(&cluster.name, NEW, clusters, now()) {
            CanaryDecision::Wait(what) => format!("{}: {what}", cluster.name),
            decision => format!("{}: {decision:?}", cluster.name),
        };
        waiting.map(text).collect()
    }

    #[test]
    fn one_cluster_is_the_canary_and_the_others_follow_when_it_serves() {
        let a = cluster("a");
        let b = cluster("b");
        let c = cluster("c");
        assert_eq!(
            decisions(&[b.clone(), a.clone(), c.clone()]),
            ["b: a serves with them", "a: Canary", "c: a serves with them"]
        );
        assert_eq!(
            decisions(&[canary("a", 1, None), b.clone(), c.clone()]),
            ["b: a serves with them", "c: a serves with them"]
        );
        let serves = Candidate { defaults: Some(NEW.into()), ..a };
        assert_eq!(decisions(&[serves, b, c]), ["b: Follow", "c: Follow"]);
    }

    /// Catches: a wrong tag that every cluster tries in turn.
    #[test]
    fn defaults_that_do_not_run_stay_in_one_cluster() {
        for failure in [IMAGE_PULL_FAILED, CRASHING, NOT_READY, PEERS_UNREACHABLE] {
            let clusters = [canary("a", 600, Some(failure)), cluster("b")];
            assert_eq!(decisions(&clusters), ["b: a serves with them"], "{failure}");
        }
        // The corrected defaults go to the broken cluster.
        let broken = Candidate { defaults: Some("2 node:wrong".into()), ..canary("z", 600, Some(CRASHING)) };
        assert_eq!(decisions(&[cluster("b"), broken]), ["b: z serves with them", "z: Canary"]);
    }

    /// Catches: clusters that wait forever for one with an unrelated failure.
    #[test]
    fn a_cluster_with_an_unrelated_failure_does_not_block_the_others() {
        let broken = Candidate { ready: false, failure: Some(CRASHING.into()), ..cluster("a") };
        assert_eq!(decisions(&[broken.clone(), cluster("b")]), ["a: b serves with them", "b: Canary"]);
        let other = Candidate { name: "b".into(), ..broken.clone() };
        assert_eq!(
            decisions(&[broken.clone(), other]),
            ["a: Follow", "b: Follow"],
            "all have lost nodes already"
        );
        // It got the new defaults when it was created, and has never served.
        let new = Candidate { defaults: Some(NEW.into()), ..broken };
        assert_eq!(decisions(&[new, cluster("b")]), ["b: Canary"]);
        for failure in [None, Some("Unschedulable")] {
            assert_eq!(decisions(&[canary("a", 9, failure), cluster("b")]), ["b: a serves with them"]);
            assert_eq!(decisions(&[canary("a", 10, failure), cluster("b")]), ["b: Canary"]);
        }
    }

    #[test]
    fn a_small_cluster_is_the_canary_but_not_one_with_a_single_node() {
        let with = |name: &str, replicas: i32| Candidate { replicas, ..cluster(name) };
        let decisions = decisions(&[with("a", 1), with("b", 5), with("c", 2)]);
        assert_eq!(decisions, ["a: c serves with them", "b: c serves with them", "c: Canary"]);
    }
}
