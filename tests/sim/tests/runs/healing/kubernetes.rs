//! A StatefulSet, its kubelet, and an operator that decides with the real code.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_control::endpoint::Endpoint;
use groupcache_control::ledger::settle::SettlementTracker;
use groupcache_control::ledger::{Ledger, ObservedVersions};
use groupcache_control::quiescence;
use groupcache_control::report::{self, Report};
use groupcache_control::roster::RosterTimers;
use groupcache_control::scale_down::ScaleDown;
use groupcache_control::step::{StepInput, step};
use groupcache_proto::cluster::Configuration;
use groupcache_ring::Snapshot;
use groupcache_sim::plan::Plan;
use groupcache_sim::snapshot::configuration;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep};

use super::process::{Network, Process};

const TICK: Duration = Duration::from_millis(100);
const DRAIN_TIME: Duration = Duration::from_secs(10);
/// How long a pod stays ready after its probes have begun to fail.
const PROBE_DELAY: Duration = Duration::from_secs(4);

struct Pod {
    uid: String,
    process: Option<Process>,
    /// When the kubelet starts the next process.
    starts_at: Instant,
    is_terminating: bool,
    ready_until: Option<Instant>,
    /// The snapshot on its disk.
    stored: Option<Arc<Snapshot>>,
}

impl Pod {
    fn send_sigterm(&mut self) {
        if let Some(process) = &mut self.process {
            process.exits_at.get_or_insert(Instant::now() + DRAIN_TIME);
        }
    }

    fn is_ready(&self) -> bool {
        self.ready_until.is_some_and(|until| Instant::now() < until)
    }
}

#[derive(Default)]
pub(super) struct Kubernetes {
    /// The replicas in the spec.
    pub(super) replicas: usize,
    /// The replicas of the StatefulSet.
    scaled_to: usize,
    pods: BTreeMap<usize, Pod>,
    /// Until when no pod can be created with each ordinal, as under a quota.
    no_room_until: HashMap<usize, Instant>,
    /// The last pod uid or boot id.
    last_id: u64,
    network: Arc<Network>,
    ledger: Option<Ledger>,
    reports: HashMap<String, Report>,
    settling: SettlementTracker,
    timers: RosterTimers,
    scale_down: ScaleDown,
    configuration: Configuration,
}

impl Kubernetes {
    pub(super) fn new(replicas: usize) -> Self {
        let configuration = Configuration { staleness_bound_ms: 5000, ..configuration(&Plan::of(0)) };
        Self { replicas, configuration, ..Self::default() }
    }

    pub(super) fn crash(&mut self, ordinal: usize, back_off: Duration) {
        if let Some(pod) = self.pods.get_mut(&ordinal) {
            pod.process = None;
            pod.ready_until = None;
            pod.starts_at = Instant::now() + back_off;
        }
    }

    pub(super) fn evict(&mut self, ordinal: usize, no_room: Duration) {
        if let Some(pod) = self.pods.get_mut(&ordinal) {
            pod.is_terminating = true;
            self.no_room_until.insert(ordinal, Instant::now() + no_room);
        }
    }

    pub(super) fn resize(&mut self, ordinal: usize) {
        self.pods.get_mut(&ordinal).into_iter().for_each(Pod::send_sigterm);
    }

    pub(super) async fn run_for(&mut self, time: Duration) {
        let end = Instant::now() + time;
        while Instant::now() < end {
            self.run_statefulset();
            self.run_kubelet();
            self.run_operator();
            sleep(TICK).await;
        }
    }

    /// Runs until all pods are ready owners with leases. The limit counts from the end of the last delay. The error
    /// describes the state.
    pub(super) async fn run_until_available(&mut self, limit: Duration) -> Result<(), String> {
        let delays = self.pods.values().map(|pod| pod.starts_at).chain(self.no_room_until.values().copied());
        let end = delays.fold(Instant::now(), Instant::max) + limit;
        loop {
            self.run_for(TICK).await;
            let mut problems: Vec<String> = Vec::new();
            for (ordinal, pod) in &mut self.pods {
                let problem = match pod.process.as_mut() {
                    Some(process) if process.groups.leases().serves_now() => process.unready_reason(),
                    Some(_) => Some("no lease".to_owned()),
                    None => Some("no process".to_owned()),
                };
                problems.extend(problem.map(|problem| format!("pod {ordinal}: {problem}")));
            }
            let ledger = self.ledger.as_ref();
            let has_all = |ledger: &Ledger| ledger.snapshot.members().len() == self.replicas;
            let is_settled =
                ledger.is_some_and(|it| has_all(it) && quiescence::is_quiescent(it, &self.reports));
            if is_settled && problems.is_empty() && self.pods.len() == self.replicas {
                return Ok(());
            }
            if Instant::now() >= end {
                return Err(format!(
                    "{problems:#?}\n{:?}\n{:?}",
                    self.reports,
                    ledger.map(|it| &it.snapshot)
                ));
            }
        }
    }

    /// Sets keys in every group at every node.
    pub(super) async fn write_everywhere(&self) -> Result<(), String> {
        for (ordinal, pod) in &self.pods {
            for group in pod.process.iter().flat_map(|process| process.groups.all()) {
                let key = Key::new(format!("key-{ordinal}"), 64).expect("a key");
                let set = group.set(key, Bytes::from("value"), Instant::now() + DRAIN_TIME).await;
                set.map_err(|error| format!("a Set in {} at pod {ordinal}: {error}", group.settings().name))?;
            }
        }
        Ok(())
    }

    fn run_statefulset(&mut self) {
        let now = Instant::now();
        let [wanted, present] =
            [self.replicas, self.scaled_to].map(|count| i32::try_from(count).expect("a small count"));
        self.scaled_to = usize::try_from(self.scale_down.replicas(wanted, present, now)).expect("a count");
        self.pods.range_mut(self.scaled_to..).for_each(|(_, pod)| pod.is_terminating = true);
        self.pods.retain(|_, pod| !pod.is_terminating || pod.process.is_some());
        for ordinal in 0..self.scaled_to {
            if self.no_room_until.get(&ordinal).is_none_or(|until| *until <= now) {
                self.last_id += 1;
                self.pods.entry(ordinal).or_insert_with(|| Pod {
                    uid: format!("uid-{}", self.last_id),
                    process: None,
                    starts_at: now,
                    is_terminating: false,
                    ready_until: None,
                    stored: None,
                });
            }
        }
    }

    fn run_kubelet(&mut self) {
        let now = Instant::now();
        for (ordinal, pod) in &mut self.pods {
            if pod.is_terminating {
                pod.send_sigterm();
            } else if pod.process.is_none() && pod.starts_at <= now {
                self.last_id += 1;
                let process =
                    pod.process.insert(Process::start(&self.network, &name(*ordinal), self.last_id));
                pod.stored.iter().for_each(|stored| process.adopt(&pod.uid, stored));
            }
            if let Some(process) = pod.process.take_if(|process| process.exits_at.is_some_and(|at| at <= now))
            {
                process.exit();
            }
            if pod.process.as_mut().is_some_and(|process| process.unready_reason().is_none()) {
                pod.ready_until = Some(now + PROBE_DELAY);
            }
        }
    }

    fn run_operator(&mut self) {
        let now = Instant::now();
        let endpoint = |(ordinal, pod): (&usize, &Pod)| Endpoint {
            name: name(*ordinal),
            pod_uid: pod.uid.clone(),
            address: format!("{}:8081", pod.uid),
            zone: String::new(),
            machine: String::new(),
            serving: pod.is_ready(),
            terminating: pod.is_terminating,
        };
        let endpoints: Vec<Endpoint> = self.pods.iter().map(endpoint).collect();
        let alive = self.pods.values().map(|pod| pod.uid.clone()).collect();
        let input = StepInput {
            now,
            cluster_uid: "uid".into(),
            ledger: self.ledger.as_ref(),
            known: ObservedVersions {
                reported: report::highest(&self.reports),
                ..ObservedVersions::default()
            },
            endpoints: &endpoints,
            reports: &self.reports,
            alive: &alive,
            held: &HashSet::new(),
            replicas: self.replicas,
            staying: self.replicas,
            third_owner_early: false,
            configuration: Some(self.configuration.clone()),
            signer: None,
        };
        let next = step(input, &mut self.settling, &mut self.timers).expect("a valid membership").next;
        self.ledger = next.or(self.ledger.take());
        let Some(ledger) = &self.ledger else { return };
        let snapshot = Arc::new(ledger.snapshot.clone());
        self.reports.retain(|uid, _| alive.contains(uid));
        for pod in self.pods.values_mut() {
            let report = self.reports.entry(pod.uid.clone()).or_default();
            if let Some(process) = &pod.process {
                pod.stored = Some(Arc::clone(&snapshot));
                process.adopt(&pod.uid, &snapshot);
                *report = process.report();
            } else {
                report.unreachable = Some("connection refused".to_owned());
            }
        }
        self.scale_down.update(ledger, &self.reports, now);
    }
}

fn name(ordinal: usize) -> String {
    format!("c-{ordinal}")
}
