//! The simulated operator. Like the real one it uses `control` for its decisions, and it can be down or replaced.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use groupcache_control::endpoint::Endpoint;
use groupcache_control::ledger::settle::SettlementTracker;
use groupcache_control::ledger::{self, Ledger, ObservedVersions, WantedLedger, recovery};
use groupcache_control::quiescence;
use groupcache_control::report::{self, Applied, Report};
use groupcache_control::roster::RosterTimers;
use groupcache_control::step::{StepInput, step};
use groupcache_proto::cluster::Configuration;
use groupcache_ring::{Member, Snapshot, Version};
use tokio::time::Instant;

use crate::network::CLUSTER_PORT;
use crate::network::{Pod, Push, PushAck};
use crate::plan::{OPERATOR, Plan};
use crate::rng::SeededRng;
use crate::shared::{Shared, name};
use crate::snapshot::{configuration, to_wire};

/// The uid of the cluster.
const CLUSTER: &str = "uid";

/// The time between two pushes of the same snapshot to the same pod, in milliseconds.
const PUSH_INTERVAL: u64 = 300;

/// The operator, and the objects that Kubernetes keeps for it.
#[derive(Debug)]
pub struct Operator {
    /// True while no operator runs.
    pub is_down: bool,
    /// Decides whether the ledger is restored from an older copy, and from which.
    backups: SeededRng,
    plan: Plan,
    configuration: Configuration,
    /// The beginning of the run by the operator's clock.
    began: Instant,
    /// All versions of the ledger; the last one is the current one.
    ledger: Vec<Ledger>,
    known: ObservedVersions,
    settling: SettlementTracker,
    timers: RosterTimers,
    /// The last report of each pod, by uid.
    reports: HashMap<String, Report>,
    /// The uid of the pod in each slot.
    pods: BTreeMap<usize, String>,
    /// The pods that are to be members, by slot.
    endpoints: BTreeMap<usize, Endpoint>,
    pushes: BTreeMap<usize, u64>,
}

impl Operator {
    /// Publishes the first membership, in which these pods are Active.
    ///
    /// # Panics
    /// If the membership is invalid.
    #[must_use]
    pub fn new(plan: &Plan, pods: &[Pod]) -> Self {
        let member = |pod: &Pod| Member {
            pod_uid: pod.uid.clone(),
            zone: plan.zone(pod.slot),
            ..Member::active(name(pod.slot), address(pod.slot))
        };
        let membership = WantedLedger {
            cluster_uid: CLUSTER.into(),
            members: pods.iter().map(member).collect(),
            nodes: ledger::voters::Nodes::default(),
            configuration: Some(configuration(plan)),
            settled: Version::PROVISIONAL,
            signer: None,
        };
        let first = ledger::next(None, membership, ObservedVersions::default()).expect("a valid membership");
        let mut operator = Operator {
            is_down: false,
            backups: SeededRng::new(plan.seed, 9),
            plan: plan.clone(),
            configuration: configuration(plan),
            began: Instant::now(),
            ledger: first.into_iter().collect(),
            known: ObservedVersions::default(),
            settling: SettlementTracker::default(),
            timers: RosterTimers::default(),
            reports: HashMap::new(),
            pods: pods.iter().map(|pod| (pod.slot, pod.uid.clone())).collect(),
            endpoints: BTreeMap::new(),
            pushes: BTreeMap::new(),
        };
        pods.iter().for_each(|pod| operator.join(pod.slot));
        operator
    }

    fn current(&self) -> &Ledger {
        &self.ledger[self.ledger.len() - 1]
    }

    /// The newest membership.
    #[must_use]
    pub fn newest(&self) -> &Snapshot {
        &self.current().snapshot
    }

    /// True if the members are exactly the pods that are to be members, and no change is in progress.
    #[must_use]
    pub fn is_quiescent(&self) -> bool {
        let members = self.newest().members().iter().map(|member| &member.pod_uid);
        quiescence::is_quiescent(self.current(), &self.reports)
            && members.eq(self.endpoints.values().map(|endpoint| &endpoint.pod_uid))
    }

    /// Notes that there is a new pod in a slot.
    pub fn pod_replaced(&mut self, pod: &Pod) {
        self.pods.insert(pod.slot, pod.uid.clone());
        if self.endpoints.remove(&pod.slot).is_some() {
            self.join(pod.slot);
        }
    }

    /// Makes the pod in a slot a member.
    pub fn join(&mut self, slot: usize) {
        let Some(uid) = self.pods.get(&slot) else { return };
        self.endpoints.entry(slot).or_insert_with(|| Endpoint {
            name: name(slot),
            pod_uid: uid.clone(),
            address: address(slot),
            zone: self.plan.zone(slot),
            machine: String::new(),
            serving: true,
            terminating: false,
        });
    }

    /// Starts draining the member in a slot.
    pub fn drain(&mut self, slot: usize) {
        if let Some(endpoint) = self.endpoints.get_mut(&slot) {
            endpoint.terminating = true;
        }
    }

    /// Removes the member in a slot, whether it has drained or not.
    pub fn leave(&mut self, slot: usize) {
        self.endpoints.remove(&slot);
    }

    /// Removes the member in a slot, whose pod no longer exists.
    pub fn pod_deleted(&mut self, slot: usize) {
        self.leave(slot);
        self.pods.remove(&slot);
    }

    /// Starts a new operator, which knows the ledger and the snapshots of the reachable nodes. Sometimes the ledger is
    /// first restored from an old backup.
    pub fn take_over(&mut self, installed: impl Iterator<Item = Arc<Snapshot>>) {
        self.is_down = false;
        (self.known, self.settling, self.timers) = Default::default();
        self.reports.clear();
        self.pushes.clear();
        let installed: Vec<Arc<Snapshot>> = installed.collect();
        // A settled membership that no reachable node knows would be lost with the ledger, and no operator could
        // recover it. So the ledger is not restored then.
        let settled = self.newest().settled();
        if installed.iter().any(|node| node.version() >= settled) && self.backups.permille(500) {
            let kept = 1 + self.backups.index(self.ledger.len());
            self.ledger.truncate(kept);
        }
        let installed: Vec<_> = installed.iter().map(|node| to_wire(node, &self.plan)).collect();
        if let Some(found) = recovery::recovered(Some(self.current()), CLUSTER, &installed) {
            self.known.recovered = true;
            self.ledger.push(found);
        }
    }

    /// Notes the acknowledgement of a push.
    pub fn acknowledged(&mut self, PushAck { uid, version }: PushAck) {
        if !self.is_down {
            let applied = Some(Applied { version, ring_hash: 0, boot: 0 });
            self.reports.insert(uid, Report { applied, ..Report::default() });
        }
    }

    /// Makes the changes that are due; returns the pushes that are due.
    pub fn step(&mut self, now: u64, shared: &Shared) -> Vec<Push> {
        if self.is_down {
            return Vec::new();
        }
        self.decide(now, shared);
        self.push(now)
    }

    fn decide(&mut self, now: u64, shared: &Shared) {
        let endpoints: Vec<Endpoint> = self.endpoints.values().cloned().collect();
        let input = StepInput {
            now: self.began + Duration::from_millis(now),
            cluster_uid: CLUSTER.into(),
            ledger: self.ledger.last(),
            known: ObservedVersions { reported: report::highest(&self.reports), ..self.known },
            endpoints: &endpoints,
            reports: &self.reports,
            alive: &self.pods.values().cloned().collect(),
            held: &HashSet::new(),
            replicas: endpoints.len(),
            staying: usize::MAX,
            third_owner_early: false,
            configuration: Some(self.configuration.clone()),
            signer: None,
        };
        let step = step(input, &mut self.settling, &mut self.timers).expect("a valid membership");
        if let Some(next) = step.next {
            let version = next.version();
            shared.note("publishes", OPERATOR, version.epoch, version.sequence);
            self.known = ObservedVersions { written: Some(version), ..ObservedVersions::default() };
            self.ledger.push(next);
        }
    }

    fn push(&mut self, now: u64) -> Vec<Push> {
        let newest = self.newest().version();
        let is_behind = |uid: &String| self.reports.get(uid).is_none_or(|report| !report.has(newest));
        let is_due = |slot: &usize| self.pushes.get(slot).is_none_or(|last| last + PUSH_INTERVAL <= now);
        let due = self.pods.iter().filter(|(slot, uid)| is_behind(uid) && is_due(slot));
        let push = |(slot, uid): (&usize, &String)| Push {
            slot: *slot,
            uid: uid.clone(),
            snapshot: Arc::new(self.newest().clone()),
        };
        let pushes: Vec<Push> = due.map(push).collect();
        self.pushes.extend(pushes.iter().map(|push| (push.slot, now)));
        pushes
    }
}

fn address(slot: usize) -> String {
    format!("{}:{CLUSTER_PORT}", name(slot))
}
