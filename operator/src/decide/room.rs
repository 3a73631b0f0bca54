//! Lets a rollout go on while a quota or full hosts leave no room for some pods, if the new pods are smaller. Pure.
//!
//! A rollout normally waits until every pod is ready. That would never happen here: only replacing the running pods
//! makes room for the others.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;

use crate::decide::roll::Rollout;
use crate::observe::pods::{self, PodFacts, Problem, UNSCHEDULABLE};

/// The API server's words for a pod that a ResourceQuota does not allow.
const OVER_QUOTA: &str = "exceeded quota";
/// The scheduler's word for a host without enough of a resource.
const HOST_FULL: &str = "Insufficient";

/// A rollout that makes room, kept between two reconciles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Room(Option<Shortage>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Shortage {
    /// The revision and the number of replicas to which this applies.
    target: (String, usize),
    /// The fewest pods that have been without room. If a replacement does not start, the rollout stops, because one
    /// more is missing.
    pods: usize,
}

impl Room {
    /// How many pods the rollout and the disruption budget must do without.
    #[must_use]
    pub fn pods_without(&self) -> usize {
        self.0.as_ref().map_or(0, |shortage| shortage.pods)
    }

    /// Looks at the pods. `problems` include the reason why pods cannot be created.
    pub fn update(&mut self, rollout: &Rollout<'_>, statefulset: &StatefulSet, problems: &[Problem]) {
        let Some(revision) = rollout.update_revision else { return };
        let target = (revision.to_owned(), rollout.replicas);
        let template = statefulset.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
        let new = template.map(pods::resources).unwrap_or_default();
        let outdated: Vec<&PodFacts> = rollout.outdated().collect();
        if outdated.is_empty() || !outdated.iter().all(|old| is_smaller(&new, &old.resources)) {
            self.0 = None;
            return;
        }
        let unready = rollout.replicas.saturating_sub(rollout.pods.iter().filter(|pod| pod.ready).count());
        if let Some(shortage) = self.0.as_mut().filter(|shortage| shortage.target == target) {
            shortage.pods = shortage.pods.min(unready);
            return;
        }
        let is_over_quota = problems.iter().any(is_over_quota);
        let missing = if is_over_quota { rollout.replicas.saturating_sub(rollout.pods.len()) } else { 0 };
        let pending = rollout.pods.iter().filter(|pod| finds_no_host(pod)).count();
        let pods = missing + pending;
        self.0 = (pods > 0 && pods == unready).then_some(Shortage { target, pods });
    }
}

/// Whether a ResourceQuota causes this problem. Kubernetes reports that only as text.
#[must_use]
pub fn is_over_quota(problem: &Problem) -> bool {
    problem.text.contains(OVER_QUOTA)
}

fn finds_no_host(pod: &PodFacts) -> bool {
    let problem = pod.problem.as_ref();
    problem.is_some_and(|problem| problem.reason == UNSCHEDULABLE && problem.text.contains(HOST_FULL))
}

/// Whether the new pod needs less of some resource and no more of any. The old one may have defaults in addition.
fn is_smaller(new: &BTreeMap<String, u64>, old: &BTreeMap<String, u64>) -> bool {
    new.iter().all(|(name, amount)| old.get(name).is_some_and(|old| amount <= old))
        && new.iter().any(|(name, amount)| old.get(name) != Some(amount))
}
