//! Runs the operator's decisions against a model of Kubernetes and the nodes, and checks that every cluster heals.
//!
//! Time advances in steps of a second. The nodes have a key-value group, which makes readiness depend on the most: a
//! node is ready once it has been an owner for a while, and only while a majority of the voters run.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use groupcache_control::endpoint::Endpoint;
use groupcache_control::ledger::{Ledger, ObservedVersions};
use groupcache_control::quiescence::is_quiescent;
use groupcache_control::report::{self, Applied, Report};
use groupcache_control::step::{StepInput, step};
use groupcache_crds::CacheCluster;
use groupcache_ring::State;
use k8s_openapi::api::apps::v1::StatefulSet;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use tokio::time::Instant;

use crate::context::ReconcileState;
use crate::decide::plan::disruption;
use crate::decide::roll::Rollout;
use crate::observe::pods::{OBJECT_REFUSED, PodFacts, Problem, UNSCHEDULABLE};

/// The seconds from an eviction until the pod is gone.
const TERMINATION: u64 = 5;

#[derive(Default)]
struct Pod {
    uid: String,
    revision: u32,
    memory: u64,
    is_pending: bool,
    /// When its process starts.
    starts: u64,
    /// When it is gone, once it is terminating.
    ends: Option<u64>,
    /// For how many seconds its process has been able to copy entries.
    copied: u64,
}

struct World {
    began: Instant,
    now: u64,
    cluster: CacheCluster,
    revision: u32,
    memory: u64,
    /// The memory for all pods together.
    room: u64,
    /// Whether the scheduler enforces `room`, instead of a quota.
    hosts_are_full: bool,
    /// The seconds that a node needs to copy its entries.
    copy_time: u64,
    /// The replicas of the StatefulSet.
    present: i32,
    pods: BTreeMap<usize, Pod>,
    ledger: Option<Ledger>,
    reports: HashMap<String, Report>,
    state: ReconcileState,
}

impl World {
    /// A healthy cluster of three pods with 100 bytes each.
    fn new(copy_time: u64) -> Self {
        let mut world = World {
            began: Instant::now(),
            now: 0,
            cluster: CacheCluster::new("c", serde_json::from_str("{}").expect("a spec")),
            revision: 0,
            memory: 100,
            room: u64::MAX,
            hosts_are_full: false,
            copy_time,
            present: 0,
            pods: BTreeMap::new(),
            ledger: None,
            reports: HashMap::new(),
            state: ReconcileState::default(),
        };
        assert!(world.heals_within(1000));
        world
    }

    fn replicas(&self) -> usize {
        usize::try_from(self.cluster.spec.replicas).expect("a count")
    }

    fn ready(&self) -> usize {
        self.facts().iter().filter(|pod| pod.ready && !pod.terminating).count()
    }

    fn runs(&self, pod: &Pod) -> bool {
        !pod.is_pending && pod.starts <= self.now
    }

    fn resize(&mut self, memory: u64) {
        self.memory = memory;
        self.revision += 1;
    }

    fn heals_within(&mut self, seconds: u64) -> bool {
        (0..seconds).any(|_| {
            self.tick();
            self.ready() == self.replicas()
                && self.pods.len() == self.replicas()
                && self.pods.values().all(|pod| pod.revision == self.revision)
                && self.ledger.as_ref().is_some_and(|ledger| is_quiescent(ledger, &self.reports))
        })
    }

    fn tick(&mut self) {
        self.now += 1;
        let problems = self.run_kubernetes();
        self.run_nodes();
        self.update_ring();
        self.roll(&problems);
    }

    fn run_kubernetes(&mut self) -> Vec<Problem> {
        let now = self.now;
        let present = usize::try_from(self.present).expect("a count");
        self.pods.retain(|_, pod| pod.ends.is_none_or(|end| end > now));
        for (_, pod) in self.pods.range_mut(present..) {
            pod.ends.get_or_insert(now + TERMINATION);
        }
        let mut problems = Vec::new();
        for ordinal in 0..present {
            let used: u64 = self.pods.values().filter(|pod| !pod.is_pending).map(|pod| pod.memory).sum();
            let uid = format!("{ordinal}-{now}");
            let revision = self.revision;
            let memory = self.memory;
            if !self.hosts_are_full && !self.pods.contains_key(&ordinal) && used + memory > self.room {
                problems
                    .push(Problem { reason: OBJECT_REFUSED, text: "forbidden: exceeded quota: q".into() });
                continue;
            }
            let new = Pod { uid, revision, memory, is_pending: true, ..Pod::default() };
            let pod = self.pods.entry(ordinal).or_insert(new);
            if pod.is_pending && used + pod.memory <= self.room {
                pod.is_pending = false;
                pod.starts = now + 2;
            }
        }
        problems
    }

    fn run_nodes(&mut self) {
        let Some(ledger) = &self.ledger else { return };
        let running: Vec<String> =
            self.pods.values().filter(|pod| self.runs(pod)).map(|pod| pod.uid.clone()).collect();
        let members = || ledger.snapshot.members().iter().filter(|member| running.contains(&member.pod_uid));
        let voters = ledger.snapshot.voters();
        let has_lease = members().filter(|member| voters.contains(&member.name)).count() * 2 > voters.len();
        self.reports.retain(|uid, _| self.pods.values().any(|pod| pod.uid == *uid));
        for pod in self.pods.values_mut() {
            let has_keys =
                members().any(|member| member.pod_uid == pod.uid && member.state != State::Joining);
            pod.copied = if has_keys && has_lease { pod.copied + 1 } else { 0 };
            let report = self.reports.entry(pod.uid.clone()).or_default();
            report.unreachable = (!running.contains(&pod.uid)).then(|| "refused".to_owned());
            if report.unreachable.is_none() {
                report.applied = Some(Applied { version: ledger.version(), ring_hash: 0, boot: pod.starts });
                report.taking_over = pod.copied < self.copy_time;
            }
        }
    }

    fn facts(&self) -> Vec<PodFacts> {
        let no_host = || Problem { reason: UNSCHEDULABLE, text: "2 Insufficient memory".into() };
        let facts = |(ordinal, pod): (&usize, &Pod)| PodFacts {
            name: format!("c-{ordinal}"),
            uid: pod.uid.clone(),
            revision: pod.revision.to_string(),
            ready: pod.copied >= self.copy_time,
            stuck: false,
            terminating: pod.ends.is_some(),
            stray: false,
            cache_memory: None,
            resources: [("limits.memory".to_owned(), pod.memory * 1000)].into(),
            problem: pod.is_pending.then(no_host),
        };
        self.pods.iter().map(facts).collect()
    }

    fn update_ring(&mut self) {
        let now = self.began + Duration::from_secs(self.now);
        let pods = self.facts();
        let endpoint = |pod: &PodFacts| Endpoint {
            name: pod.name.clone(),
            pod_uid: pod.uid.clone(),
            address: format!("{}:8081", pod.uid),
            zone: String::new(),
            serving: pod.ready,
            terminating: pod.terminating,
        };
        let endpoints: Vec<Endpoint> =
            pods.iter().filter(|pod| pod.problem.is_none()).map(endpoint).collect();
        let reported = report::highest(&self.reports);
        let written = self.state.written;
        let input = StepInput {
            now,
            cluster_uid: "uid".into(),
            ledger: self.ledger.as_ref(),
            known: ObservedVersions { reported, written, ..ObservedVersions::default() },
            endpoints: &endpoints,
            reports: &self.reports,
            alive: &pods.iter().map(|pod| pod.uid.clone()).collect(),
            replicas: self.replicas(),
            staying: if self.replicas() == 0 { usize::MAX } else { self.replicas() },
            third_owner_early: false,
            configuration: None,
            signer: None,
        };
        if let Some(next) = step(input, &mut self.state.settling, &mut self.state.holds).expect("a step").next
        {
            self.state.written = Some(next.version());
            self.ledger = Some(next);
        }
        self.present = self.state.scale_down.replicas(self.cluster.spec.replicas, self.present, now);
        self.state.scale_down.update(self.ledger.as_ref().expect("a ledger"), &self.reports, now);
    }

    fn roll(&mut self, problems: &[Problem]) {
        let cache = json!({"name": "cache", "resources": {"limits": {"memory": self.memory.to_string()}}});
        let statefulset: StatefulSet = serde_json::from_value(json!({
            "spec": {"selector": {}, "template": {"spec": {"containers": [cache]}}},
            "status": {"replicas": 0, "updateRevision": self.revision.to_string()},
        }))
        .expect("a StatefulSet");
        let pods = self.facts();
        let ledger = self.ledger.as_ref().expect("a ledger");
        let rollout = Rollout::of(&self.cluster, &pods, &statefulset, (ledger, &self.reports), None);
        self.state.room.update(&rollout, &statefulset, problems);
        let rollout = Rollout { without_room: self.state.room.pods_without(), ..rollout };
        let Some(next) = rollout.next().filter(|next| !next.ready || self.budget_allows()) else { return };
        let uid = next.uid.clone();
        self.pods.values_mut().find(|pod| pod.uid == uid).expect("the pod").ends =
            Some(self.now + TERMINATION);
    }

    fn budget_allows(&self) -> bool {
        let Some(mut budget) = disruption::budget(&self.cluster) else { return true };
        disruption::do_without(&mut budget, self.state.room.pods_without());
        let allowed = json!(budget)["spec"]["maxUnavailable"].as_u64().expect("a number");
        self.replicas().saturating_sub(self.ready()) < usize::try_from(allowed).expect("a count")
    }

    fn inject_fault(&mut self, random: &mut StdRng, with_rollouts: bool) {
        let now = self.now;
        let pod = self.pods.get_mut(&random.random_range(0..5));
        match (random.random_range(0..7), pod) {
            (0..=2, Some(pod)) => pod.starts = now + random.random_range(1..70),
            (3, Some(pod)) => pod.ends = pod.ends.or(Some(now + TERMINATION)),
            (4, _) => self.cluster.spec.replicas = random.random_range(0..6),
            (5, _) => self.state = ReconcileState::default(),
            (6, _) if with_rollouts => self.resize(random.random_range(50..200)),
            _ => {}
        }
    }
}

/// Catches: a circular wait between readiness, membership, leases, scaling and the rollout.
#[tokio::test]
async fn a_cluster_heals_after_any_series_of_faults() {
    for seed in 0..40 {
        let mut random = StdRng::seed_from_u64(seed);
        let with_rollouts = seed % 2 == 1;
        let mut world = World::new(2);
        for _ in 0..30 {
            world.inject_fault(&mut random, with_rollouts);
            (0..random.random_range(0..20)).for_each(|_| world.tick());
        }
        while world.pods.values().any(|pod| pod.starts > world.now) {
            world.tick();
        }
        // A rollout needs some 20 s for each pod.
        let limit = if with_rollouts { 240 } else { 120 };
        assert!(world.heals_within(limit), "seed {seed}: {:#?}\n{:#?}", world.facts(), world.ledger);
    }
}

#[tokio::test]
async fn a_node_that_needs_minutes_to_copy_its_entries_becomes_ready() {
    let mut world = World::new(200);
    world.pods.get_mut(&1).expect("a pod").starts = world.now + 1;
    world.pods.get_mut(&1).expect("a pod").copied = 0;
    assert!(world.heals_within(600));
}

/// A cluster with room for three of its five pods.
fn short_of_room(hosts_are_full: bool) -> World {
    let mut world = World { room: 320, hosts_are_full, ..World::new(2) };
    world.cluster.spec.replicas = 5;
    assert!(!world.heals_within(60));
    world
}

/// The fewest ready pods during the next ten minutes.
fn fewest_ready(world: &mut World) -> usize {
    let ready = (0..600).map(|_| {
        world.tick();
        world.ready()
    });
    ready.min().expect("a count")
}

#[tokio::test]
async fn smaller_pods_make_room_for_the_missing_ones_one_at_a_time() {
    for hosts_are_full in [false, true] {
        let mut world = short_of_room(hosts_are_full);
        world.resize(60);
        assert_eq!(fewest_ready(&mut world), 2);
        assert!(world.heals_within(1), "{:#?}", world.facts());
        assert_eq!(world.state.room.pods_without(), 0);
    }
}

#[tokio::test]
async fn running_pods_are_not_given_up_for_pods_that_do_not_fit() {
    for hosts_are_full in [false, true] {
        let mut world = short_of_room(hosts_are_full);
        world.resize(150);
        assert_eq!(fewest_ready(&mut world), 3, "the new pods are larger");
        world.room = 10;
        world.resize(60);
        assert_eq!(fewest_ready(&mut world), 2, "the first replacement does not start");
    }
}
