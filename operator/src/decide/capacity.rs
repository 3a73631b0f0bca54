//! Decides with how many pods a rollout runs: when it adds its surge pod, gives it up and removes it. Pure.

use std::time::Duration;

use groupcache_control::roster::is_excess;
use groupcache_crds::CacheCluster;
use k8s_openapi::api::apps::v1::StatefulSet;
use tokio::time::Instant;

use crate::decide::roll::Rollout;
use crate::decide::room::{self, Room};
use crate::decide::surge::Surge;
use crate::observe::pods::{PodFacts, Problem, UNSCHEDULABLE};

/// How long a rollout waits for room for all of its pods. A cluster autoscaler may add a host in this time.
pub const SURGE_TIMEOUT: Duration = Duration::from_secs(120);

/// The decisions about a rollout's pods, kept between two reconciles.
#[derive(Clone, Debug, Default)]
pub struct Capacity {
    /// The pods for which the rollout is making room.
    pub room: Room,
    /// The state to record next. `None` until this process has seen the pods.
    surge: Option<Surge>,
    /// Since when a pod has been missing or unschedulable during the surge.
    short_since: Option<Instant>,
    /// The generation of the spec that this wait is for.
    generation: Option<i64>,
    /// Whether a pod is broken during the surge.
    is_surge_stuck: bool,
}

impl Capacity {
    /// The state to record on the StatefulSet, given the current one.
    #[must_use]
    pub fn surge(&self, present: Option<&StatefulSet>) -> Surge {
        self.surge.clone().or_else(|| present.map(Surge::of)).unwrap_or_default()
    }

    /// How many pods the disruption budget must do without. The budget counts the surge pod, so a surge that is stuck
    /// would use it up, and block every drain although the cluster has as many nodes as its spec says.
    #[must_use]
    pub fn pods_outside_budget(&self) -> usize {
        self.room.pods_without() + usize::from(self.is_surge_stuck)
    }

    /// Looks at the pods, and tells the rollout what it must wait for or do without. `problems` are the reasons why
    /// pods cannot be created. Returns when the next reconcile is due.
    pub fn update(
        &mut self,
        cluster: &CacheCluster,
        statefulset: &StatefulSet,
        rollout: &mut Rollout<'_>,
        problems: &[Problem],
        now: Instant,
    ) -> Option<Duration> {
        let current = Surge::of(statefulset);
        if current == Surge::Added {
            // Giving up the surge pod is the first way to make room.
            self.room = Room::default();
        } else {
            self.room.update(rollout, statefulset, problems);
        }
        rollout.without_room = self.room.pods_without();
        if self.generation != cluster.metadata.generation {
            // The new spec may need less room.
            self.generation = cluster.metadata.generation;
            self.short_since = None;
        }
        let shortage = shortage(rollout, problems).filter(|_| current == Surge::Added);
        self.short_since = shortage.as_ref().map(|_| self.short_since.unwrap_or(now));
        let left = self.short_since.map(|since| (since + SURGE_TIMEOUT).duration_since(now));
        // No autoscaler raises a quota.
        let is_final = left == Some(Duration::ZERO) || problems.iter().any(room::is_over_quota);
        let next = next(&current, cluster, rollout, shortage.filter(|_| is_final));
        rollout.is_resizing = next != current;
        // If the StatefulSet is rejected, the usual retries apply.
        let is_new = rollout.is_resizing && self.surge.as_ref() != Some(&next);
        let was_stuck = self.is_surge_stuck;
        self.is_surge_stuck =
            current == Surge::Added && next == Surge::Added && rollout.pods.iter().any(PodFacts::is_broken);
        self.surge = Some(next);
        if is_new || self.is_surge_stuck != was_stuck {
            Some(Duration::ZERO)
        } else {
            left.filter(|left| !left.is_zero())
        }
    }
}

/// The state after `current`. `shortage` says why there will be no room for all pods.
fn next(current: &Surge, cluster: &CacheCluster, rollout: &Rollout<'_>, shortage: Option<String>) -> Surge {
    let Some(revision) = rollout.update_revision.filter(|_| !cluster.spec.is_paused()) else {
        return current.clone();
    };
    let replicas = usize::try_from(cluster.spec.replicas).unwrap_or(0);
    if cluster.spec.rollout.max_surge == 0 || replicas == 0 {
        return Surge::Idle;
    }
    let stays = |pod: &PodFacts| !is_excess(&pod.name, replicas);
    let serving = || rollout.pods.iter().filter(|pod| pod.ready && !pod.terminating);
    let has_work = rollout.waits.is_none() && rollout.outdated().any(stays);
    let is_over = !has_work && rollout.at_rest && serving().filter(|pod| stays(pod)).count() == replicas;
    match current {
        Surge::Idle => {
            let hands_off = rollout.at_rest && rollout.next().is_some_and(|pod| pod.ready && !pod.stray);
            if has_work && hands_off && rollout.without_room == 0 { Surge::Added } else { Surge::Idle }
        }
        _ if is_over => Surge::Idle,
        // A template that did not start was reverted.
        Surge::Added if !has_work && serving().all(stays) => Surge::Idle,
        Surge::Added => {
            shortage.map_or(Surge::Added, |cause| Surge::Skipped { revision: revision.to_owned(), cause })
        }
        Surge::Skipped { revision: skipped, .. } if skipped == revision => current.clone(),
        Surge::Skipped { .. } => Surge::Idle,
    }
}

/// Why a pod has no room. It need not be the surge pod, which may have taken the room that a larger replacement needs.
fn shortage(rollout: &Rollout<'_>, problems: &[Problem]) -> Option<String> {
    if rollout.pods.len() < rollout.replicas {
        let refusal = problems.first();
        return Some(refusal.map_or("a pod was not created", |problem| &problem.text).to_owned());
    }
    rollout.pods.iter().find_map(|pod| {
        let problem = pod.problem.as_ref().filter(|problem| problem.reason == UNSCHEDULABLE)?;
        Some(format!("{} cannot be scheduled: {}", pod.name, problem.text))
    })
}
