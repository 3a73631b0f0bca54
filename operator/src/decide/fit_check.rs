//! Blocks a scale-down or a rollout that would lose entries of a group that forbids eviction. Pure.

use std::collections::HashMap;
use std::time::Duration;

use groupcache_control::fit::{self, Departure, Fit};
use groupcache_control::ledger::Ledger;
use groupcache_control::report::Report;
use groupcache_control::roster::is_excess;
use groupcache_crds::CacheCluster;
use groupcache_settings::group::Group;

use crate::decide::roll::Rollout;
use crate::observe::pods::{DATA_DOES_NOT_FIT, Problem};

/// The scale-down of a cluster with such a group, kept between two reconciles. A new operator checks it again.
#[derive(Clone, Copy, Debug, Default)]
pub struct FitCheck(Option<PendingScaleDown>);

#[derive(Clone, Copy, Debug)]
struct PendingScaleDown {
    from: i32,
    to: i32,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// All pods stay in the ring until the entries are known to fit.
    Checking,
    /// The excess pods hand off their entries. There is no timeout, because new writes may have taken their room.
    Draining,
    /// They may stop.
    Released,
}

/// The result of a check.
#[derive(Debug, Default)]
pub struct FitCheckOutcome {
    /// Why the change is blocked.
    pub problem: Option<Problem>,
    /// When the next reconcile is due.
    pub recheck_after: Option<Duration>,
}

impl FitCheck {
    /// Records that the StatefulSet should go `from` one number of pods `to` another. Scaling to zero is never blocked.
    pub fn request(&mut self, cluster: &CacheCluster, from: i32, to: i32) {
        let is_guarded = (1..from).contains(&to) && cluster.spec.groups.iter().any(Group::forbids_eviction);
        let phase =
            self.0.filter(|pending| pending.to == to).map_or(Phase::Checking, |pending| pending.phase);
        self.0 = is_guarded.then_some(PendingScaleDown { from, to, phase });
    }

    /// The number of members that the ring must keep, if it may not shrink yet.
    #[must_use]
    pub fn members(&self) -> Option<i32> {
        self.0.filter(|pending| pending.phase == Phase::Checking).map(|pending| pending.from)
    }

    /// The number of pods that the StatefulSet must keep, if it may not shrink yet.
    #[must_use]
    pub fn pods(&self) -> Option<i32> {
        self.0.filter(|pending| pending.phase != Phase::Released).map(|pending| pending.from)
    }

    /// Checks the pending scale-down, or else the next step of the rollout.
    pub fn update(
        &mut self,
        cluster: &CacheCluster,
        rollout: &Rollout<'_>,
        ledger: &Ledger,
        reports: &HashMap<String, Report>,
    ) -> FitCheckOutcome {
        if cluster.spec.is_paused() {
            self.0 = None;
            return FitCheckOutcome::default();
        }
        let groups = &cluster.spec.groups;
        let check = |departure| fit::check(groups, ledger.snapshot.members(), reports, departure);
        let Some(pending) = &mut self.0 else {
            // A pod that does not serve cannot hand off anything, so keeping it would save no entries.
            if let Some(pod) = rollout.next().filter(|pod| pod.ready)
                && let Fit::TooFull(reason) = check(Departure::Replacement(&pod.name))
            {
                return blocked(&format!("the replacement of {}", pod.name), &reason);
            }
            return FitCheckOutcome::default();
        };
        let staying = usize::try_from(pending.to).unwrap_or(0);
        let excess = rollout.pods.iter().filter(|pod| is_excess(&pod.name, staying));
        let is_drained =
            !excess.filter_map(|pod| reports.get(&pod.uid)).any(|report| is_needed(report, groups));
        pending.phase = match pending.phase {
            Phase::Checking => match check(Departure::ScaleDown(staying)) {
                Fit::Fits => Phase::Draining,
                Fit::Unknown => return FitCheckOutcome::default(),
                Fit::TooFull(reason) => {
                    return blocked(
                        &format!("the scale-down from {} to {staying} pods", pending.from),
                        &reason,
                    );
                }
            },
            Phase::Draining if is_drained => Phase::Released,
            Phase::Draining | Phase::Released => return FitCheckOutcome::default(),
        };
        FitCheckOutcome { problem: None, recheck_after: Some(Duration::ZERO) }
    }
}

/// Whether a node is running, and still is a replica of a group that forbids eviction.
fn is_needed(report: &Report, groups: &[Group]) -> bool {
    let groups = groups.iter().filter(|group| group.forbids_eviction());
    let mut states = groups.filter_map(|group| report.key_value_group(&group.name));
    report.unreachable.is_none() && states.any(|state| state.is_replica)
}

fn blocked(change: &str, reason: &str) -> FitCheckOutcome {
    let text =
        format!("{change} is held: {reason}; raise replicas or the limit, remove keys, or allow eviction");
    FitCheckOutcome { problem: Some(Problem { reason: DATA_DOES_NOT_FIT, text }), recheck_after: None }
}
