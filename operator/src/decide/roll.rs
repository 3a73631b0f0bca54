//! Chooses the next pod of a rolling update: one at a time, and only while the ring is stable. Pure.

use std::collections::{HashMap, HashSet};

use groupcache_control::endpoint;
use groupcache_control::ledger::Ledger;
use groupcache_control::quiescence::is_quiescent;
use groupcache_control::report::Report;
use groupcache_control::roster::is_excess;
use groupcache_crds::CacheCluster;
use k8s_openapi::api::apps::v1::StatefulSet;

use crate::decide::surge;
use crate::observe::pods::{IMAGE_PULL_FAILED, PodFacts, UNSCHEDULABLE};

/// The state of a rollout.
#[derive(Clone, Debug)]
pub struct Rollout<'a> {
    /// The cluster's pods.
    pub pods: &'a [PodFacts],
    /// The revision of the newest template; `None` if the StatefulSet controller has not processed it yet.
    pub update_revision: Option<&'a str>,
    /// The desired number of pods, including a surge pod.
    pub replicas: usize,
    /// Whether all nodes agree on the ring, none is joining, leaving or in a handoff, and the new ones work.
    pub at_rest: bool,
    /// The uids of nodes that reject the current membership.
    pub rejecting: HashSet<&'a str>,
    /// The uids of nodes that answer the operator, ready or not.
    pub running: HashSet<&'a str>,
    /// Why ready pods must not be replaced yet: a canary is testing new operator defaults.
    pub waits: Option<&'a str>,
    /// How many pods cannot run until others are replaced; see [`Room`](crate::decide::room::Room).
    pub without_room: usize,
    /// Whether the surge pod is about to be added or removed.
    pub is_resizing: bool,
}

impl<'a> Rollout<'a> {
    /// The rollout of a cluster with these pods.
    #[must_use]
    pub fn of(
        cluster: &CacheCluster,
        pods: &'a [PodFacts],
        statefulset: &'a StatefulSet,
        ledger: &Ledger,
        reports: &'a HashMap<String, Report>,
        waits: Option<&'a str>,
    ) -> Self {
        Rollout {
            pods,
            update_revision: update_revision(statefulset),
            replicas: surge::effective_replicas(cluster, statefulset),
            at_rest: is_quiescent(ledger, reports),
            rejecting: reports
                .iter()
                .filter(|(_, report)| has_refused(report, ledger))
                .map(|(uid, _)| uid.as_str())
                .collect(),
            running: reports
                .iter()
                .filter(|(_, report)| report.applied.is_some() && report.unreachable.is_none())
                .map(|(uid, _)| uid.as_str())
                .collect(),
            waits,
            is_resizing: false,
            without_room: 0,
        }
    }

    /// Stops the rollout while a pod with the newest template is one of these, given by uid.
    #[must_use]
    pub fn stopping_at(mut self, not_working: &HashSet<String>) -> Self {
        self.at_rest = self.at_rest && !self.updated().any(|pod| not_working.contains(&pod.uid));
        self
    }

    /// The pods with an old template.
    pub fn outdated(&self) -> impl Iterator<Item = &PodFacts> {
        let current = self.update_revision;
        self.pods.iter().filter(move |pod| !pod.terminating && current.is_some_and(|now| pod.revision != now))
    }

    /// The pods with the newest template.
    pub fn updated(&self) -> impl Iterator<Item = &PodFacts> {
        self.pods.iter().filter(|pod| self.update_revision == Some(pod.revision.as_str()))
    }

    /// The pod to evict now, if any.
    ///
    /// A pod that cannot start is replaced first, without waiting for the ring: it has no entries, and must not block
    /// the rollout. A pod that rejects the membership, such as one of a deleted cluster, does not wait for the ring
    /// either. Otherwise the pod with the highest ordinal is replaced, as StatefulSets do.
    #[must_use]
    pub fn next(&self) -> Option<&PodFacts> {
        if let Some(broken) = self.next_broken() {
            return Some(broken);
        }
        if self.is_resizing || self.pods.iter().any(|pod| pod.terminating) {
            return None;
        }
        let ready = self.pods.iter().filter(|pod| pod.ready).count();
        let everyone_ready = self.pods.len() <= self.replicas && ready + self.without_room >= self.replicas;
        if !everyone_ready {
            return None;
        }
        // The ring never stabilizes while a pod rejects the membership.
        if let Some(rejecting) =
            with_highest_ordinal(self.outdated().filter(|pod| self.rejects_membership(pod)))
        {
            return Some(rejecting);
        }
        if self.at_rest { with_highest_ordinal(self.outdated()) } else { None }
    }

    /// An outdated pod that does not serve, if it is safe to replace.
    ///
    /// Such a pod may recover, so it must not get a template that does not work. But waiting for the updated pods to be
    /// ready is not enough: with a key-value group they need a majority, and so they may be waiting for this pod.
    fn next_broken(&self) -> Option<&PodFacts> {
        if let Some(pod) = self.broken().find(|pod| has_never_started(pod)) {
            return Some(pod);
        }
        let none_serves = self.pods.iter().all(|pod| !pod.ready);
        let template_starts = self.updated().any(|pod| self.runs(pod) && pod.problem.is_none());
        if (template_starts || none_serves)
            && let Some(pod) = self.broken().find(|pod| pod.stuck && !self.runs(pod))
        {
            return Some(pod);
        }
        // The remaining pods may have entries, so they go one at a time.
        let is_complete = self.pods.len() >= self.replicas && self.pods.iter().all(|pod| !pod.terminating);
        let template_works =
            self.updated().all(|pod| pod.ready || (none_serves && pod.stuck && self.runs(pod)));
        if is_complete && template_works { self.broken().min_by_key(|pod| self.runs(pod)) } else { None }
    }

    /// The outdated pods that do not serve, except for those that a scale-down removes.
    fn broken(&self) -> impl Iterator<Item = &PodFacts> {
        self.outdated().filter(|pod| !is_excess(&pod.name, self.replicas) && pod.is_broken())
    }

    fn runs(&self, pod: &PodFacts) -> bool {
        self.running.contains(pod.uid.as_str())
    }

    fn rejects_membership(&self, pod: &PodFacts) -> bool {
        pod.stray || self.rejecting.contains(pod.uid.as_str())
    }
}

fn with_highest_ordinal<'a>(pods: impl Iterator<Item = &'a PodFacts>) -> Option<&'a PodFacts> {
    pods.max_by_key(|pod| endpoint::ordinal(&pod.name))
}

fn has_refused(report: &Report, ledger: &Ledger) -> bool {
    report.refusal.as_ref().is_some_and(|refusal| refusal.version == ledger.version())
}

fn has_never_started(pod: &PodFacts) -> bool {
    pod.problem.as_ref().is_some_and(|problem| [IMAGE_PULL_FAILED, UNSCHEDULABLE].contains(&problem.reason))
}

fn update_revision(statefulset: &StatefulSet) -> Option<&str> {
    let status = statefulset.status.as_ref()?;
    let is_current = status.observed_generation == statefulset.metadata.generation;
    status.update_revision.as_deref().filter(|_| is_current)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::pods::{OUT_OF_MEMORY, Problem};

    fn pod(name: &str) -> PodFacts {
        PodFacts {
            name: name.into(),
            uid: name.into(),
            revision: "old".into(),
            ready: true,
            stuck: false,
            terminating: false,
            stray: false,
            has_surge_label: false,
            cache_memory: None,
            tokens: None,
            resources: [].into(),
            problem: None,
        }
    }

    /// A rollout in a ring that is not stable.
    fn rollout(pods: &[PodFacts]) -> Rollout<'_> {
        let rejecting = HashSet::new();
        Rollout {
            pods,
            update_revision: Some("new"),
            replicas: pods.len(),
            at_rest: false,
            rejecting,
            running: HashSet::new(),
            is_resizing: false,
            waits: None,
            without_room: 0,
        }
    }

    trait PodStates {
        fn updated(self) -> Self;
        fn unready(self) -> Self;
        fn broken(self) -> Self;
        fn terminating(self) -> Self;
    }

    impl PodStates for PodFacts {
        fn updated(self) -> Self {
            PodFacts { revision: "new".into(), ..self }
        }
        fn unready(self) -> Self {
            PodFacts { ready: false, ..self }
        }
        fn broken(self) -> Self {
            let problem = Problem { reason: OUT_OF_MEMORY, text: String::new() };
            PodFacts { ready: false, problem: Some(problem), ..self }
        }
        fn terminating(self) -> Self {
            PodFacts { terminating: true, ..self }
        }
    }

    #[test]
    fn pods_are_replaced_one_at_a_time_and_only_while_the_ring_is_stable() {
        let check = |pods: &[PodFacts], at_rest: bool, expected: Option<&str>| {
            let rollout = Rollout { at_rest, replicas: 3, ..rollout(pods) };
            assert_eq!(rollout.next().map(|pod| pod.name.as_str()), expected, "{pods:#?}");
        };
        check(&[pod("c-0"), pod("c-1"), pod("c-2")], true, Some("c-2"));
        check(&[pod("c-0"), pod("c-1"), pod("c-2").updated()], true, Some("c-1"));
        check(&[pod("c-0"), pod("c-1"), pod("c-2").updated()], false, None);
        check(&[pod("c-0"), pod("c-1"), pod("c-2").updated().unready()], true, None);
        check(&[pod("c-0"), pod("c-1"), pod("c-2").terminating()], true, None);
        check(&[pod("c-0"), pod("c-1")], true, None);
        check(&[pod("c-0").updated(), pod("c-1").updated(), pod("c-2").updated()], true, None);
    }

    #[test]
    fn a_pod_that_cannot_start_is_replaced_first_without_waiting() {
        let check = |pods: &[PodFacts], expected: Option<&str>| {
            assert_eq!(rollout(pods).next().map(|pod| pod.name.as_str()), expected, "{pods:#?}");
        };
        check(&[pod("c-0"), pod("c-1").broken(), pod("c-2")], Some("c-1"));
        check(&[pod("c-0"), pod("c-1").updated().broken(), pod("c-2")], None);
        check(&[pod("c-0"), pod("c-1").unready(), pod("c-2")], None);
        // The spec was changed back to the previous template, and the pod with the other template never ran.
        let stuck = PodFacts { stuck: true, ..pod("c-2").unready() };
        check(&[pod("c-0").updated(), pod("c-1").updated(), stuck], Some("c-2"));
    }

    /// Catches: a pod that fails under load and is replaced with a template that cannot run. Its load would move to the
    /// next pod.
    #[test]
    fn only_one_pod_gets_a_broken_template() {
        let check = |pods: &[PodFacts], expected: Option<&str>| {
            assert_eq!(rollout(pods).next().map(|pod| pod.name.as_str()), expected, "{pods:#?}");
        };
        check(&[pod("c-0").broken(), pod("c-1"), pod("c-2").updated().broken()], None);
        check(&[pod("c-0").broken(), pod("c-1"), pod("c-2").updated().unready()], None);
        check(&[pod("c-0").broken(), pod("c-1"), pod("c-2").updated()], Some("c-0"));
        // The new pod could not even be created.
        let pods = [pod("c-0").broken(), pod("c-1")];
        assert_eq!(Rollout { replicas: 3, ..rollout(&pods) }.next(), None);
    }

    #[test]
    fn no_pod_is_replaced_before_the_statefulset_has_the_template() {
        let pods = [pod("c-0")];
        let rollout = Rollout { update_revision: None, at_rest: true, ..rollout(&pods) };
        assert_eq!(rollout.next(), None);
    }

    #[test]
    fn pods_of_a_deleted_cluster_are_replaced_one_at_a_time_without_a_stable_ring() {
        let stray = |name: &str| PodFacts { stray: true, ..pod(name) };
        let check = |pods: &[PodFacts], expected: Option<&str>| {
            assert_eq!(rollout(pods).next().map(|pod| pod.name.as_str()), expected, "{pods:#?}");
        };
        check(&[stray("c-0"), stray("c-1")], Some("c-1"));
        check(&[stray("c-0"), pod("c-1").updated().unready()], None);
        check(&[stray("c-0"), pod("c-1").updated()], Some("c-0"));
    }

    /// Catches: waiting for a ring that cannot stabilize while these pods exist.
    #[test]
    fn pods_that_reject_the_membership_are_replaced_one_at_a_time_without_a_stable_ring() {
        let check = |pods: &[PodFacts], rejecting: &[&'static str], expected: Option<&str>| {
            let rollout = Rollout { rejecting: rejecting.iter().copied().collect(), ..rollout(pods) };
            assert_eq!(rollout.next().map(|pod| pod.name.as_str()), expected, "{pods:#?}");
        };
        check(&[pod("c-0"), pod("c-1"), pod("c-2")], &["c-0", "c-1"], Some("c-1"));
        check(&[pod("c-0"), pod("c-1").updated().unready()], &["c-0"], None);
        check(&[pod("c-0"), pod("c-1").updated()], &["c-1"], None);
    }
}
