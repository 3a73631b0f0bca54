//! Runs the operator's decisions against a model of Kubernetes and the nodes, and checks that every cluster heals.
//!
//! Time advances in steps of a second. By default the nodes have a key-value group, which makes readiness depend on the
//! most: a node is ready once it has been an owner for a while, and only while it reaches a majority of the voters.

mod peers;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use groupcache_control::endpoint::Endpoint;
use groupcache_control::ledger::{Ledger, ObservedVersions};
use groupcache_control::peer_check::{Health, PeerCheckInput, PeerCheckOutcome};
use groupcache_control::quiescence::is_quiescent;
use groupcache_control::report::{self, Applied, Report};
use groupcache_control::step::{StepInput, step};
use groupcache_crds::CacheCluster;
use groupcache_proto::cluster::Connectivity;
use groupcache_ring::State;
use k8s_openapi::api::apps::v1::StatefulSet;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use tokio::time::Instant;

use crate::context::ReconcileState;
use crate::decide::peers::hold_limit;
use crate::decide::plan::disruption;
use crate::decide::roll::Rollout;
use crate::decide::surge::Surge;
use crate::observe::pods::{CRASHING, IMAGE_PULL_FAILED, OBJECT_REFUSED, PodFacts, Problem, UNSCHEDULABLE};

/// The seconds from an eviction until the pod is gone.
const TERMINATION: u64 = 5;
/// The seconds after which a node without key-value groups is ready without a lease.
const FIRST_LEASE_TIMEOUT: u64 = 15;

/// Which new connections between a pod and other nodes the network drops. Open ones go on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Denied {
    #[default]
    Nothing,
    Egress,
    Ingress,
}

/// What the pods of a template do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Image {
    #[default]
    Good,
    Missing,
    Crashing,
    /// The node answers the operator, but reaches no peer.
    Isolated,
    /// The node reaches its peers, but gets no lease.
    WithoutLease,
}

const BAD_IMAGES: [Image; 3] = [Image::Missing, Image::Crashing, Image::Isolated];

#[derive(Default)]
struct Pod {
    uid: String,
    revision: u32,
    memory: u64,
    image: Image,
    /// When it was created or last ready.
    last_ready: u64,
    is_pending: bool,
    /// When its process starts.
    starts: u64,
    /// When it is gone, once it is terminating.
    ends: Option<u64>,
    /// For how many seconds its process has been able to copy entries.
    copied: u64,
    /// Distinguishes the boot ids of pods.
    number: u64,
    denied: Denied,
    /// The boot ids of the processes to which its process has a connection.
    reached: BTreeSet<u64>,
    /// For how many seconds its process has waited for its first lease.
    waited: u64,
    is_ready: bool,
}

impl Pod {
    fn boot(&self) -> u64 {
        self.number * 1_000_000 + self.starts
    }

    fn can_connect(&self) -> bool {
        self.image != Image::Isolated && self.denied != Denied::Egress
    }

    fn accepts_connections(&self) -> bool {
        self.image != Image::Isolated && self.denied != Denied::Ingress
    }
}

struct World {
    began: Instant,
    now: u64,
    cluster: CacheCluster,
    revision: u32,
    memory: u64,
    image: Image,
    /// The memory for all pods together.
    room: u64,
    /// Whether the scheduler enforces `room`, instead of a quota.
    hosts_are_full: bool,
    /// What the network denies to new pods.
    denied: Denied,
    /// The seconds that a node needs to copy its entries; 0 without a key-value group.
    copy_time: u64,
    /// The replicas of the StatefulSet.
    present: i32,
    /// What the StatefulSet records.
    surge: Surge,
    pods: BTreeMap<usize, Pod>,
    ledger: Option<Ledger>,
    reports: HashMap<String, Report>,
    state: ReconcileState,
    peers: PeerCheckOutcome,
}

impl World {
    /// A healthy cluster of three pods with 100 bytes each.
    fn new(copy_time: u64) -> Self {
        let mut world = World::without_pods(copy_time);
        assert!(world.heals_within(1000));
        world
    }

    fn without_pods(copy_time: u64) -> Self {
        World {
            began: Instant::now(),
            now: 0,
            cluster: CacheCluster::new("c", serde_json::from_str("{}").expect("a spec")),
            revision: 0,
            memory: 100,
            room: u64::MAX,
            hosts_are_full: false,
            copy_time,
            present: 0,
            surge: Surge::Idle,
            image: Image::Good,
            pods: BTreeMap::new(),
            ledger: None,
            reports: HashMap::new(),
            state: ReconcileState::default(),
            peers: PeerCheckOutcome::default(),
            denied: Denied::Nothing,
        }
    }

    fn replicas(&self) -> usize {
        usize::try_from(self.surge.replicas(&self.cluster)).expect("a count")
    }

    fn ready(&self) -> usize {
        self.facts().iter().filter(|pod| pod.ready && !pod.terminating).count()
    }

    fn runs(&self, pod: &Pod) -> bool {
        !pod.is_pending && pod.starts <= self.now && !matches!(pod.image, Image::Missing | Image::Crashing)
    }

    fn resize(&mut self, memory: u64) {
        self.memory = memory;
        self.revision += 1;
    }

    fn heals_within(&mut self, seconds: u64) -> bool {
        (0..seconds).any(|_| {
            self.tick();
            self.surge == Surge::Idle
                && self.peers.health == Health::Working
                && self.ready() == self.replicas()
                && self.pods.len() == self.replicas()
                && self.pods.values().all(|pod| pod.revision == self.revision && pod.image == self.image)
                && self.ledger.as_ref().is_some_and(|ledger| is_quiescent(ledger, &self.reports))
        })
    }

    fn tick(&mut self) {
        self.now += 1;
        let problems = self.run_kubernetes();
        self.run_nodes();
        let mut recorded = StatefulSet::default();
        self.surge.record(&mut recorded);
        self.surge = self.state.capacity.surge(Some(&recorded));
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
            let new = Pod {
                uid,
                revision,
                memory,
                image: self.image,
                last_ready: now,
                is_pending: true,
                number: now * 10 + ordinal as u64,
                denied: self.denied,
                ..Pod::default()
            };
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
        let state =
            |pod: &Pod| ledger.snapshot.members().iter().find(|m| m.pod_uid == pod.uid).map(|m| m.state);
        let mut running = BTreeSet::new();
        let mut accepting = BTreeSet::new();
        let mut voters = Vec::new();
        for (ordinal, pod) in self.pods.iter().filter(|(_, pod)| self.runs(pod)) {
            running.insert(pod.boot());
            accepting.extend((state(pod).is_some() && pod.accepts_connections()).then_some(pod.boot()));
            let is_voter = state(pod).is_some() && ledger.snapshot.voters().contains(&format!("c-{ordinal}"));
            voters.extend(is_voter.then_some(pod.boot()));
        }
        self.reports.retain(|uid, _| self.pods.values().any(|pod| pod.uid == *uid));
        for pod in self.pods.values_mut() {
            let report = self.reports.entry(pod.uid.clone()).or_default();
            let boot = pod.boot();
            if !running.contains(&boot) {
                report.unreachable = Some("refused".to_owned());
                pod.reached.clear();
                pod.copied = 0;
                pod.waited = 0;
                pod.is_ready = false;
                continue;
            }
            if pod.can_connect() {
                pod.reached.extend(accepting.iter().filter(|other| **other != boot));
            }
            let renewals =
                voters.iter().filter(|voter| **voter == boot || pod.reached.contains(voter)).count();
            let has_keys = state(pod).is_some_and(|state| state != State::Joining);
            let has_majority = renewals * 2 > ledger.snapshot.voters().len();
            let has_lease = has_keys && has_majority && pod.image != Image::WithoutLease;
            let held = self.peers.held.contains(&pod.uid);
            pod.copied = if has_lease && pod.image == Image::Good { pod.copied + 1 } else { 0 };
            if has_lease {
                pod.waited = FIRST_LEASE_TIMEOUT;
            } else if pod.waited < FIRST_LEASE_TIMEOUT {
                pod.waited = if held { 0 } else { pod.waited + 1 };
            }
            pod.is_ready = !held && pod.waited >= FIRST_LEASE_TIMEOUT && pod.copied >= self.copy_time;
            if pod.is_ready {
                pod.last_ready = self.now;
            }
            let reached = pod.reached.iter().copied().collect();
            let connectivity = Connectivity { has_lease, reached, held, ..Connectivity::default() };
            report.unreachable = None;
            report.applied = Some(Applied { version: ledger.version(), ring_hash: 0, boot });
            report.taking_over = pod.copied < self.copy_time;
            report.connectivity = Some(connectivity);
        }
    }

    fn facts(&self) -> Vec<PodFacts> {
        let no_host = || Problem { reason: UNSCHEDULABLE, text: "2 Insufficient memory".into() };
        let facts = |(ordinal, pod): (&usize, &Pod)| PodFacts {
            name: format!("c-{ordinal}"),
            uid: pod.uid.clone(),
            revision: format!("{} {:?}", pod.revision, pod.image),
            ready: pod.is_ready,
            stuck: self.now >= pod.last_ready + 60,
            terminating: pod.ends.is_some(),
            stray: false,
            has_surge_label: false,
            cache_memory: None,
            tokens: None,
            resources: [("limits.memory".to_owned(), pod.memory * 1000)].into(),
            problem: match pod.image {
                _ if pod.is_pending => Some(no_host()),
                Image::Missing => Some(Problem { reason: IMAGE_PULL_FAILED, text: String::new() }),
                Image::Crashing => Some(Problem { reason: CRASHING, text: String::new() }),
                Image::Good | Image::Isolated | Image::WithoutLease => None,
            },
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
            machine: String::new(),
            serving: pod.ready,
            terminating: pod.terminating,
        };
        let has_address = |pod: &&PodFacts| pod.problem.as_ref().is_none_or(|it| it.reason != UNSCHEDULABLE);
        let endpoints: Vec<Endpoint> = pods.iter().filter(has_address).map(endpoint).collect();
        let reported = report::highest(&self.reports);
        let written = self.state.written;
        self.peers = self.state.peer_check.update(&PeerCheckInput {
            now,
            ledger: self.ledger.as_ref(),
            endpoints: &endpoints,
            reports: &self.reports,
            limit: hold_limit(&self.cluster, &self.statefulset()),
            is_reported: matches!(self.peers.health, Health::Failed(_)),
        });
        let input = StepInput {
            now,
            cluster_uid: "uid".into(),
            ledger: self.ledger.as_ref(),
            known: ObservedVersions { reported, written, ..ObservedVersions::default() },
            endpoints: &endpoints,
            reports: &self.reports,
            alive: &pods.iter().map(|pod| pod.uid.clone()).collect(),
            held: &self.peers.held,
            replicas: self.replicas(),
            staying: if self.replicas() == 0 { usize::MAX } else { self.replicas() },
            third_owner_early: false,
            configuration: None,
            signer: None,
        };
        if let Some(next) =
            step(input, &mut self.state.settling, &mut self.state.roster_timers).expect("a step").next
        {
            self.state.written = Some(next.version());
            self.ledger = Some(next);
        }
        self.present = self.state.scale_down.replicas(self.surge.replicas(&self.cluster), self.present, now);
        self.state.scale_down.update(self.ledger.as_ref().expect("a ledger"), &self.reports, now);
    }

    fn statefulset(&self) -> StatefulSet {
        let cache = json!({"name": "cache", "resources": {"limits": {"memory": self.memory.to_string()}}});
        let mut statefulset: StatefulSet = serde_json::from_value(json!({
            "spec": {"selector": {}, "template": {"spec": {"containers": [cache]}}},
            "status": {"replicas": 0, "updateRevision": format!("{} {:?}", self.revision, self.image)},
        }))
        .expect("a StatefulSet");
        self.surge.record(&mut statefulset);
        statefulset
    }

    fn roll(&mut self, problems: &[Problem]) {
        let statefulset = self.statefulset();
        let pods = self.facts();
        let ledger = self.ledger.as_ref().expect("a ledger");
        let mut rollout = Rollout::of(&self.cluster, &pods, &statefulset, ledger, &self.reports, None)
            .stopping_at(&self.peers.not_working);
        let now = self.began + Duration::from_secs(self.now);
        self.state.capacity.update(&self.cluster, &statefulset, &mut rollout, problems, now);
        let Some(next) = rollout.next().filter(|next| !next.ready || self.budget_allows()) else { return };
        let uid = next.uid.clone();
        self.pods.values_mut().find(|pod| pod.uid == uid).expect("the pod").ends =
            Some(self.now + TERMINATION);
    }

    fn budget_allows(&self) -> bool {
        let Some(mut budget) = disruption::budget(&self.cluster) else { return true };
        disruption::do_without(&mut budget, self.state.capacity.pods_outside_budget());
        let allowed = json!(budget)["spec"]["maxUnavailable"].as_u64().expect("a number");
        self.replicas().saturating_sub(self.ready()) < usize::try_from(allowed).expect("a count")
    }

    fn lose_pods(&mut self, count: usize) {
        self.pods.retain(|ordinal, _| *ordinal >= count);
    }

    fn inject_fault(&mut self, random: &mut StdRng, with_rollouts: bool) {
        let now = self.now;
        let pod = self.pods.get_mut(&random.random_range(0..5));
        match (random.random_range(0..if with_rollouts { 12 } else { 7 }), pod) {
            (0..=2, Some(pod)) => pod.starts = now + random.random_range(1..70),
            (3, Some(pod)) => pod.ends = pod.ends.or(Some(now + TERMINATION)),
            (4, _) => self.cluster.spec.replicas = random.random_range(0..6),
            (5, _) => self.state = ReconcileState::default(),
            (6, _) if with_rollouts => self.resize(random.random_range(50..200)),
            (7, _) => self.image = BAD_IMAGES[random.random_range(0..BAD_IMAGES.len())],
            (8, _) => self.image = Image::Good,
            (9, _) => self.lose_pods(random.random_range(2..5)),
            (10, _) => self.cluster.spec.rollout.max_surge = random.random_range(0..2),
            (11, _) => self.room = random.random_range(300..1200),
            _ => {}
        }
    }
}

/// Catches: a circular wait between readiness, membership, leases, scaling and the rollout.
#[tokio::test]
async fn a_cluster_heals_after_any_series_of_faults() {
    for seed in 0..40 {
        let mut random = StdRng::seed_from_u64(seed);
        let with_rollouts = seed % 4 != 0;
        let mut world = World { hosts_are_full: random.random(), ..World::new(2) };
        for _ in 0..30 {
            world.inject_fault(&mut random, with_rollouts);
            (0..random.random_range(0..20)).for_each(|_| world.tick());
        }
        world.image = Image::Good;
        // Enough for the pods of the spec, but not always for a surge pod.
        let largest = world.pods.values().map(|pod| pod.memory).fold(world.memory, u64::max);
        world.room = world.room.max(largest * u64::from(world.cluster.spec.replicas.unsigned_abs()));
        while world.pods.values().any(|pod| pod.starts > world.now) {
            world.tick();
        }
        // A rollout needs some 20 s for each pod, or a minute for one that is stuck, and may wait for its surge pod.
        let limit = if with_rollouts { 480 } else { 120 };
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

/// The fewest ready pods during the next five minutes.
fn fewest_ready(world: &mut World) -> usize {
    let ready = (0..300).map(|_| {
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
        assert_eq!(world.state.capacity.room.pods_without(), 0);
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

#[tokio::test]
async fn a_bad_image_that_has_reached_all_pods_can_be_reverted() {
    for image in BAD_IMAGES {
        for max_surge in [0, 1] {
            let mut world = World { image, ..World::new(2) };
            world.cluster.spec.rollout.max_surge = max_surge;
            assert!(!world.heals_within(30));
            world.lose_pods(3);
            assert!(!world.heals_within(15));
            world.image = Image::Good;
            assert!(world.heals_within(300), "{image:?}, {max_surge}: {:#?}", world.facts());
        }
    }
}

#[tokio::test]
async fn a_bad_image_reaches_only_the_surge_pod() {
    for image in BAD_IMAGES {
        let mut world = World { image, ..World::new(2) };
        assert_eq!(fewest_ready(&mut world), 3, "{image:?}");
        world.image = Image::Good;
        assert_eq!(fewest_ready(&mut world), 3, "{image:?}");
        assert!(world.heals_within(1));
    }
}

/// Catches: a surge pod that uses up the disruption budget, so that no host can be drained until the spec is fixed.
#[tokio::test]
async fn one_healthy_pod_can_be_evicted_beside_a_broken_surge_pod() {
    for image in BAD_IMAGES {
        let mut world = World { image, ..World::new(2) };
        assert!(!world.heals_within(90));
        assert!(world.budget_allows(), "{image:?}");
        world.lose_pods(1);
        assert!(!world.heals_within(90));
        assert!(!world.budget_allows(), "{image:?}: the replacement is broken, too");
        world.image = Image::Good;
        assert!(world.heals_within(300));
        assert_eq!(world.state.capacity.pods_outside_budget(), 0);
    }
}

#[tokio::test]
async fn a_healthy_rollout_does_not_raise_the_disruption_budget() {
    let mut world = World::new(2);
    world.resize(100);
    for _ in 0..300 {
        world.tick();
        assert_eq!(world.state.capacity.pods_outside_budget(), 0);
    }
    assert!(world.heals_within(1));
}

#[tokio::test]
async fn a_rollout_keeps_its_capacity_through_an_interruption_at_any_step() {
    let interruptions: [fn(&mut World); 4] = [
        |world| world.state = ReconcileState::default(),
        |world| world.resize(120),
        |world| world.cluster.spec.replicas += 1,
        // A revert.
        |world| world.revision = 0,
    ];
    for replicas in [1, 3] {
        for (kind, interrupt) in interruptions.iter().enumerate() {
            for step in (0..20 * (replicas + 1)).skip(kind).step_by(interruptions.len()) {
                let mut world = World::new(2);
                world.cluster.spec.replicas = replicas;
                assert!(world.heals_within(60));
                let capacity = world.ready();
                world.resize(100);
                for second in 0.. {
                    if second == step {
                        interrupt(&mut world);
                    }
                    let is_done = world.heals_within(1);
                    assert!(
                        world.ready() >= capacity && second < 300,
                        "{kind} at {step}: {:#?}",
                        world.facts()
                    );
                    if is_done && second >= step {
                        break;
                    }
                }
            }
        }
    }
}

/// With room for 450, the surge pod starts, and takes the room of the first replacement.
#[tokio::test]
async fn a_rollout_gives_up_its_surge_pod_if_there_is_no_room() {
    for hosts_are_full in [false, true] {
        for (room, memory) in [(300, 100), (450, 150)] {
            let mut world = World { room, hosts_are_full, ..World::new(2) };
            world.resize(memory);
            assert_eq!(fewest_ready(&mut world), 2);
            assert!(world.heals_within(1), "{:#?}", world.facts());
        }
    }
}

#[tokio::test]
async fn a_rollout_waits_for_an_autoscaler_to_add_a_host() {
    let mut world = World { room: 300, hosts_are_full: true, ..World::new(2) };
    world.resize(100);
    assert!(!world.heals_within(100));
    world.room = 400;
    assert_eq!(fewest_ready(&mut world), 3);
    assert!(world.heals_within(1));
}
