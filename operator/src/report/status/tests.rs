//! Tests that each kind of failure is reported by the right conditions.

mod access;
mod deferred;
mod feeds;
mod key_value;
mod loaders;
mod peers;
mod pending;
mod problems;
mod readiness;
mod served;
mod settling;
mod shared;
mod voters;

use groupcache_control::ledger::settle::Wait;
use groupcache_control::report::{Applied, Refusal};
use groupcache_proto::cluster::Configuration;
use groupcache_ring::{PreviousMembership, Ring, Snapshot, Version};
use serde_json::json;

use super::*;
use crate::decide::plan::mounts::TokenSecret;
use crate::observe::pods::{IMAGE_PULL_FAILED, Problem};

const V: Version = Version::new(2, 4);

/// A healthy cluster of three nodes.
struct World {
    cluster: CacheCluster,
    defaults: ClusterDefaults,
    statefulset: StatefulSet,
    pods: Vec<PodFacts>,
    leftover: Vec<String>,
    new_image: Option<&'static str>,
    outdated: usize,
    endpoints: Vec<Endpoint>,
    members: Vec<Member>,
    voters: Vec<String>,
    configuration: Configuration,
    reports: HashMap<String, Report>,
    guarded: Vec<String>,
    peers: PeerCheckOutcome,
    problems: Vec<Problem>,
    pending: Vec<String>,
    spec_errors: Vec<String>,
    deferred: Option<Deferral>,
    settled: Version,
    previous_memberships: usize,
    waits: Option<Wait>,
    now: Timestamp,
}

impl World {
    fn healthy() -> Self {
        let names = ["c-0", "c-1", "c-2"];
        let spec = serde_json::from_value(json!({"replicas": 3})).expect("a spec");
        let mut cluster = CacheCluster::new("c", spec);
        cluster.metadata.generation = Some(7);
        let statefulset =
            json!({"metadata": {"generation": 1}, "status": {"observedGeneration": 1, "replicas": 3}});
        let members: Vec<Member> = names
            .iter()
            .map(|name| Member { pod_uid: (*name).into(), ..Member::active(*name, format!("{name}:8081")) })
            .collect();
        let ring_hash = Ring::new(&members).hash();
        let report =
            || Report { applied: Some(Applied { version: V, ring_hash, boot: 1 }), ..Report::default() };
        World {
            cluster,
            defaults: ClusterDefaults::default(),
            statefulset: serde_json::from_value(statefulset).expect("a StatefulSet"),
            pods: names.iter().map(|name| pod(name)).collect(),
            leftover: Vec::new(),
            new_image: None,
            outdated: 0,
            endpoints: names.iter().map(|name| endpoint(name)).collect(),
            members,
            voters: Vec::new(),
            configuration: Configuration { staleness_bound_ms: 2000, ..Configuration::default() },
            reports: names.iter().map(|name| ((*name).to_owned(), report())).collect(),
            guarded: Vec::new(),
            peers: PeerCheckOutcome::default(),
            problems: Vec::new(),
            pending: Vec::new(),
            spec_errors: Vec::new(),
            deferred: None,
            settled: V,
            previous_memberships: 0,
            waits: None,
            now: "2026-01-01T00:00:00Z".parse().expect("a time"),
        }
    }

    fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    fn status(&self) -> CacheClusterStatus {
        let previous = |n: usize| PreviousMembership {
            version: Version::new(self.settled.epoch, n as u64),
            voters: Vec::new(),
            members: self.members.clone(),
        };
        let snapshot = Snapshot::new("uid", V, self.settled, self.voters.clone(), self.members.clone())
            .and_then(|snapshot| {
                snapshot.with_previous((1..=self.previous_memberships).map(previous).collect())
            })
            .expect("sound");
        let ledger = Ledger {
            configuration_since: Version::new(2, 3),
            ..Ledger::new(snapshot, self.configuration.clone())
        };
        let settlement = Settlement { settled: self.settled, waits: self.waits.clone() };
        status(&Facts {
            cluster: &self.cluster,
            defaults: &self.defaults,
            image: "image:1",
            waits: self.new_image,
            statefulset: &self.statefulset,
            pods: &self.pods,
            leftover: &self.leftover,
            outdated: self.outdated,
            blocked: (self.outdated > 1).then_some("c-2 may not be evicted now"),
            endpoints: &self.endpoints,
            ledger: &ledger,
            settlement: &settlement,
            reports: &self.reports,
            guarded: &self.guarded,
            peers: &self.peers,
            problems: &self.problems,
            pending: &self.pending,
            certificates: &certificates::CertificateState::Disabled,
            deferred: self.deferred.as_ref(),
            spec_errors: &self.spec_errors,
            now: self.now,
        })
    }

    /// `Type=Status/Reason` of every condition that differs from a healthy cluster's.
    fn differs(&self) -> Vec<String> {
        differences(&self.status())
    }

    fn message(&self, type_: &str) -> String {
        let status = self.status();
        let condition = status.conditions.iter().find(|condition| condition.type_ == type_);
        condition.map(|condition| condition.message.clone()).unwrap_or_default()
    }

    fn report(&mut self, uid: &str) -> &mut Report {
        self.reports.entry(uid.to_owned()).or_default()
    }
}

/// As [`World::differs`]. The conditions that summarize others have tests of their own.
fn differences(status: &CacheClusterStatus) -> Vec<String> {
    let healthy = conditions(&World::healthy().status());
    let is_summary =
        |line: &String| ["Ready=", "Reconciling=", "Stalled="].iter().any(|type_| line.starts_with(type_));
    conditions(status).into_iter().filter(|line| !healthy.contains(line) && !is_summary(line)).collect()
}

/// The conditions as `Type=Status/Reason`.
fn conditions(status: &CacheClusterStatus) -> Vec<String> {
    status.conditions.iter().map(|c| format!("{}={}/{}", c.type_, c.status, c.reason)).collect()
}

fn pod(name: &str) -> PodFacts {
    PodFacts {
        name: name.into(),
        uid: name.into(),
        revision: "r".into(),
        ready: true,
        stuck: false,
        terminating: false,
        stray: false,
        has_surge_label: false,
        cache_memory: None,
        tokens: Some(TokenSecret::Generated("c-client".into())),
        resources: [].into(),
        problem: None,
    }
}

fn endpoint(name: &str) -> Endpoint {
    Endpoint {
        name: name.into(),
        pod_uid: name.into(),
        address: format!("{name}:8081"),
        zone: String::new(),
        machine: String::new(),
        serving: true,
        terminating: false,
    }
}

#[test]
fn a_healthy_cluster_has_good_conditions() {
    let status = World::healthy().status();
    assert_eq!(
        conditions(&status),
        [
            "Available=True/Serving",
            "RingConverged=True/Converged",
            "Progressing=False/Complete",
            "Degraded=False/AsExpected",
            "ConfigurationApplied=True/Applied",
            "CertificatesReady=True/Disabled",
            "LoadersReachable=True/NoLoaders",
            "Paused=False/Managed",
            "ClientsRestricted=True/TokensRequired",
            "Ready=True/Complete",
        ]
    );
    assert_eq!((status.replicas, status.ready_replicas, status.updated_replicas), (3, 3, 3));
    assert_eq!(
        status.selector.as_deref(),
        Some("app.kubernetes.io/name=groupcache,groupcache.dev/cluster=c")
    );
    let membership = status.membership.expect("a membership");
    assert_eq!((membership.epoch, membership.sequence, membership.acknowledged), (2, 4, 3));
    assert!(status.conditions.iter().all(|condition| condition.observed_generation == Some(7)));
}

type Row = (&'static str, World, &'static [&'static str]);

fn check(table: Vec<Row>) {
    for (name, world, expected) in table {
        assert_eq!(world.differs(), expected, "{name}");
    }
}

#[test]
fn a_node_with_an_old_version_changes_the_conditions_on_agreement() {
    check(vec![
        (
            "a node is one version behind in members only",
            World::healthy()
                .with(|w| w.report("c-1").applied.as_mut().expect("reached").version = Version::new(2, 3)),
            &["RingConverged=False/NotAcknowledged"],
        ),
        (
            "a node has not got the configuration",
            World::healthy().with(|w| w.report("c-1").applied = None),
            &["RingConverged=False/NotAcknowledged", "ConfigurationApplied=False/Pending"],
        ),
        (
            "a node refuses",
            World::healthy().with(|w| {
                w.report("c-1").refusal = Some(Refusal { version: V, faults: vec!["too much".into()] });
            }),
            &["RingConverged=False/NotAcknowledged", "ConfigurationApplied=False/Refused"],
        ),
        (
            "a node cannot be reached",
            World::healthy().with(|w| w.report("c-1").unreachable = Some("reset".into())),
            &["RingConverged=False/NotAcknowledged"],
        ),
        (
            "a node has another ring",
            World::healthy().with(|w| w.report("c-1").applied.as_mut().expect("reached").ring_hash = 1),
            &["RingConverged=False/RingsDiffer"],
        ),
    ]);
}

#[test]
fn failing_pods_change_the_conditions_about_pods() {
    check(vec![
        (
            "the spec is faulty",
            World::healthy().with(|w| w.spec_errors = vec!["x".into()]),
            &["ConfigurationApplied=False/Invalid"],
        ),
        (
            "a node is not ready",
            World::healthy().with(|w| {
                w.pods[2].ready = false;
                w.endpoints[2].serving = false;
            }),
            &["Progressing=True/WaitingForPods"],
        ),
        (
            "no node is ready",
            World::healthy().with(|w| {
                w.pods.iter_mut().for_each(|pod| pod.ready = false);
                w.endpoints.iter_mut().for_each(|endpoint| endpoint.serving = false);
            }),
            &["Available=False/NoNodeServes", "Progressing=True/WaitingForPods"],
        ),
        (
            "an image cannot be pulled",
            World::healthy().with(|w| {
                w.pods[2].ready = false;
                w.pods[2].problem = Some(Problem { reason: IMAGE_PULL_FAILED, text: "ErrImagePull".into() });
            }),
            &["Progressing=False/Stalled", "Degraded=True/ImagePullFailed"],
        ),
        (
            "a pod is not ready for an unknown reason",
            World::healthy().with(|w| (w.pods[2].ready, w.pods[2].stuck) = (false, true)),
            &["Progressing=True/WaitingForPods", "Degraded=True/NotReady"],
        ),
        (
            "pods run an old template",
            World::healthy().with(|w| w.outdated = 1),
            &["Progressing=True/RollingOut"],
        ),
        (
            "the StatefulSet is behind",
            World::healthy().with(|w| w.statefulset.metadata.generation = Some(2)),
            &["Progressing=True/Reconciling"],
        ),
        (
            "more pods are wanted",
            World::healthy().with(|w| w.cluster.spec.replicas = 5),
            &["Progressing=True/Scaling"],
        ),
    ]);
}

#[test]
fn joining_and_missing_members_change_the_conditions_about_the_ring() {
    check(vec![
        (
            "a member joins",
            World::healthy().with(|w| {
                w.members[2].state = State::Joining;
                let ring_hash = Ring::new(&w.members).hash();
                w.reports
                    .values_mut()
                    .for_each(|r| r.applied.as_mut().expect("reached").ring_hash = ring_hash);
            }),
            &["RingConverged=False/MembersJoining", "Progressing=True/RingChanging"],
        ),
        (
            "members are kept although they appear lost",
            World::healthy().with(|w| w.guarded = vec!["c-1".into()]),
            &["RingConverged=False/MembersMissing", "Degraded=True/MembersMissing"],
        ),
        (
            "no pods are wanted, and there are none",
            World::healthy().with(|w| {
                w.cluster.spec.replicas = 0;
                (w.pods, w.endpoints, w.members) = Default::default();
            }),
            &[
                "Available=False/ScaledToZero",
                "RingConverged=True/ScaledToZero",
                "ConfigurationApplied=Unknown/NoNodes",
            ],
        ),
        (
            "there are no pods yet",
            World::healthy().with(|w| (w.pods, w.endpoints, w.members) = Default::default()),
            &[
                "Available=False/NoNodeServes",
                "RingConverged=Unknown/NoNodes",
                "Progressing=True/Scaling",
                "ConfigurationApplied=Unknown/NoNodes",
            ],
        ),
    ]);
}

#[test]
fn a_node_with_an_old_version_is_named_with_the_cause() {
    let behind =
        |w: &mut World| w.report("c-1").applied.as_mut().expect("reached").version = Version::new(2, 2);
    assert_eq!(World::healthy().with(behind).message(RING_CONVERGED), "c-1 has version 2.2, not 2.4");
    let down = |w: &mut World| w.report("c-2").unreachable = Some("reset".into());
    assert_eq!(World::healthy().with(down).message(RING_CONVERGED), "c-2 cannot be reached: reset");
    let refused = |w: &mut World| {
        w.report("c-0").refusal = Some(Refusal { version: V, faults: vec!["a".into(), "b".into()] });
    };
    assert_eq!(
        World::healthy().with(refused).message(CONFIGURATION_APPLIED),
        "c-0 rejects version 2.4: a, b"
    );
    assert_eq!(
        World::healthy().with(behind).with(behind).message(CONFIGURATION_APPLIED),
        "c-1 has not acknowledged version 2.3 yet"
    );
}

#[test]
fn a_likely_mistake_in_an_applied_spec_is_reported() {
    let mut world = World::healthy();
    assert_eq!(world.message(CONFIGURATION_APPLIED), "3 nodes use the configuration");

    let spec = json!({
        "groups": [{"name": "users", "loaderName": "people"}, {"name": "sessions"}],
        "loaders": [{"name": "people", "http": {"url": "http://people/{key}"}}],
    });
    world.cluster.spec = serde_json::from_value(spec).expect("a spec");
    let message = world.message(CONFIGURATION_APPLIED);
    let expected = "3 nodes use the configuration; warning: groups[sessions] has no loaderName";
    assert!(message.starts_with(expected), "{message}");
}

#[test]
fn the_time_of_a_condition_is_that_of_its_last_change() {
    let first = World::healthy().status();
    let later = World::healthy().with(|w| {
        w.cluster.status = Some(first.clone());
        w.now = "2026-01-01T01:00:00Z".parse().expect("a time");
        w.outdated = 1;
    });
    for condition in later.status().conditions.into_iter().filter(|condition| condition.type_ != RECONCILING)
    {
        let has_changed = [PROGRESSING, "Ready"].contains(&condition.type_.as_str());
        let before =
            first.conditions.iter().find(|old| old.type_ == condition.type_).expect("the same conditions");
        assert_eq!(
            condition.last_transition_time != before.last_transition_time,
            has_changed,
            "{}",
            condition.type_
        );
    }
    let unchanged = World::healthy().with(|w| {
        w.cluster.status = Some(first.clone());
        w.now = "2026-01-01T01:00:00Z".parse().expect("a time");
    });
    assert_eq!(unchanged.status(), first, "nothing to write");
}
