//! Selects the canary cluster for a change of the operator's defaults, such as a new node image.
//!
//! The other clusters follow once the canary serves, so a broken image costs one node of one cluster. This module is
//! pure: its state is in StatefulSet annotations, so a new leader resumes where the previous one stopped.

use jiff::{SignedDuration, Timestamp};

use crate::observe::pods::{CONTAINER_FAILED, CRASHING, IMAGE_PULL_FAILED, NOT_READY, OUT_OF_MEMORY};

/// Degraded reasons that the defaults may cause. The canary blocks the other clusters for as long as it has one of
/// them.
const CAUSED_BY_DEFAULTS: [&str; 5] =
    [IMAGE_PULL_FAILED, CRASHING, CONTAINER_FAILED, NOT_READY, OUT_OF_MEMORY];
/// How long a canary without such a failure blocks the others. It may be large, or its disruption budgets may forbid
/// all evictions. After this, another canary starts too.
const PATIENCE: SignedDuration = SignedDuration::from_mins(10);

/// What a cluster does with the operator's new defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Turn {
    /// It applies them.
    Follow,
    /// It applies them as the canary.
    First,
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
    pub first_since: Option<Timestamp>,
    /// The number of its pods.
    pub replicas: i32,
    /// Whether all of them are ready.
    pub ready: bool,
    /// Whether all of them have the current template.
    pub updated: bool,
    /// The reason of its condition Degraded, if that is True.
    pub fault: Option<String>,
}

impl Candidate {
    fn blocks(&self, now: Timestamp) -> bool {
        let has_fault = self.fault.as_deref().is_some_and(|fault| CAUSED_BY_DEFAULTS.contains(&fault));
        self.first_since.is_some_and(|since| has_fault || now.duration_since(since) < PATIENCE)
    }
}

/// Decides what the cluster `name`, which does not have these defaults yet, does with them.
#[must_use]
pub fn turn(name: &str, defaults: &str, clusters: &[Candidate], now: Timestamp) -> Turn {
    let (with, without): (Vec<&Candidate>, Vec<&Candidate>) =
        clusters.iter().partition(|cluster| cluster.defaults.as_deref() == Some(defaults));
    if with.iter().any(|cluster| cluster.ready && cluster.updated) {
        return Turn::Follow;
    }
    let wait = |cluster: &Candidate| Turn::Wait(format!("{} serves with them", cluster.name));
    if let Some(first) = with.into_iter().find(|cluster| cluster.blocks(now)) {
        return wait(first);
    }
    // Prefer a cluster that was the canary for broken defaults: it has nothing to lose. Otherwise pick a healthy one,
    // because an existing failure would block the others. Avoid single-node clusters, which would lose everything.
    let able = without.into_iter().filter(|cluster| cluster.ready || cluster.first_since.is_some());
    let order = |cluster: &&Candidate| {
        (cluster.first_since.is_none(), cluster.replicas == 1, cluster.replicas, cluster.name.clone())
    };
    match able.min_by_key(order) {
        Some(first) if first.name != name => wait(first),
        Some(_) => Turn::First,
        // All clusters are already failing, and the new defaults may fix them.
        None => Turn::Follow,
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
    fn first(name: &str, minutes: i64, fault: Option<&str>) -> Candidate {
        Candidate {
            defaults: Some(NEW.into()),
            first_since: Some(now() - SignedDuration::from_mins(minutes)),
            ready: fault.is_none(),
            updated: false,
            fault: fault.map(str::to_owned),
            ..cluster(name)
        }
    }

    /// The clusters that may use the new defaults, or the one that all others wait for.
    fn turns(clusters: &[Candidate]) -> Vec<String> {
        let waiting = clusters.iter().filter(|cluster| cluster.defaults.as_deref() != Some(NEW));
        let text = |cluster: &Candidate| match turn(&cluster.name, NEW, clusters, now()) {
            Turn::Wait(what) => format!("{}: {what}", cluster.name),
            turn => format!("{}: {turn:?}", cluster.name),
        };
        waiting.map(text).collect()
    }

    #[test]
    fn one_cluster_is_the_first_and_the_others_follow_when_it_serves() {
        let (a, b, c) = (cluster("a"), cluster("b"), cluster("c"));
        assert_eq!(
            turns(&[b.clone(), a.clone(), c.clone()]),
            ["b: a serves with them", "a: First", "c: a serves with them"]
        );
        assert_eq!(
            turns(&[first("a", 1, None), b.clone(), c.clone()]),
            ["b: a serves with them", "c: a serves with them"]
        );
        let serves = Candidate { defaults: Some(NEW.into()), ..a };
        assert_eq!(turns(&[serves, b, c]), ["b: Follow", "c: Follow"]);
    }

    /// Catches: a wrong tag that every cluster tries in turn.
    #[test]
    fn defaults_that_do_not_run_stay_in_one_cluster() {
        for fault in [IMAGE_PULL_FAILED, CRASHING, NOT_READY] {
            let clusters = [first("a", 600, Some(fault)), cluster("b")];
            assert_eq!(turns(&clusters), ["b: a serves with them"], "{fault}");
        }
        // The corrected defaults go to the broken cluster.
        let broken = Candidate { defaults: Some("2 node:wrong".into()), ..first("z", 600, Some(CRASHING)) };
        assert_eq!(turns(&[cluster("b"), broken]), ["b: z serves with them", "z: First"]);
    }

    /// Catches: clusters that wait forever for one with an unrelated failure.
    #[test]
    fn a_cluster_with_a_fault_of_its_own_does_not_block_the_others() {
        let broken = Candidate { ready: false, fault: Some(CRASHING.into()), ..cluster("a") };
        assert_eq!(turns(&[broken.clone(), cluster("b")]), ["a: b serves with them", "b: First"]);
        let other = Candidate { name: "b".into(), ..broken.clone() };
        assert_eq!(
            turns(&[broken.clone(), other]),
            ["a: Follow", "b: Follow"],
            "all have lost nodes already"
        );
        // It got the new defaults when it was created, and has never served.
        let new = Candidate { defaults: Some(NEW.into()), ..broken };
        assert_eq!(turns(&[new, cluster("b")]), ["b: First"]);
        for fault in [None, Some("Unschedulable")] {
            assert_eq!(turns(&[first("a", 9, fault), cluster("b")]), ["b: a serves with them"]);
            assert_eq!(turns(&[first("a", 10, fault), cluster("b")]), ["b: First"]);
        }
    }

    #[test]
    fn a_small_cluster_is_the_first_but_not_one_with_a_single_node() {
        let with = |name: &str, replicas: i32| Candidate { replicas, ..cluster(name) };
        let turns = turns(&[with("a", 1), with("b", 5), with("c", 2)]);
        assert_eq!(turns, ["a: c serves with them", "b: c serves with them", "c: First"]);
    }
}
