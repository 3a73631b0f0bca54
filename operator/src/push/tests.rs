//! Pushes to real gRPC servers on loopback that answer like nodes.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use groupcache_control::report::{Applied, Report};
use groupcache_proto::{cluster, convert};
use groupcache_ring::{Member, Snapshot};
use prometheus_client::registry::Registry;

use super::mock::{BUSY, Node, WAIT_TIMEOUT, serve};
use super::*;

fn any_port() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 0))
}

fn snapshot(version: Version) -> VersionedSnapshot {
    let members = vec![Member::active("c-0", "10.0.0.1:8081")];
    let snapshot = Snapshot::new("uid", version, Version::PROVISIONAL, Vec::new(), members).expect("sound");
    let wire = convert::snapshot_to_wire(&snapshot, cluster::Configuration::default());
    VersionedSnapshot { version, signed: convert::unsigned(&wire), held: HashSet::new() }
}

fn target(name: &str, address: SocketAddr) -> Target {
    Target { name: name.into(), pod_uid: format!("{name}-uid"), address: address.to_string(), reloader: None }
}

struct Harness {
    push: Push,
    key: Key,
    triggers: TriggerQueue,
}

impl Harness {
    fn new() -> Self {
        let triggers = TriggerQueue::new();
        let push = Push::new(triggers.clone(), Metrics::new(&mut Registry::default()));
        Harness { push, key: Key::new("c").within("shop"), triggers }
    }

    /// Waits for wakes until the report of this pod satisfies `wanted`.
    async fn until(&mut self, uid: &str, wanted: impl Fn(&Report) -> bool) -> Report {
        let reached = async {
            loop {
                let report = self.push.reports(&self.key).all().remove(uid).unwrap_or_default();
                if wanted(&report) {
                    return report;
                }
                self.triggers.next().await;
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, reached).await.expect("a report in time")
    }
}

#[tokio::test]
async fn every_node_gets_the_snapshot_and_its_answer_is_stored() {
    let mut harness = Harness::new();
    let mut servers = Vec::new();
    let mut targets = Vec::new();
    for name in ["c-0", "c-1"] {
        let node = Arc::new(Node { name: name.into(), boot: 42, ..Node::default() });
        let (address, server) = serve(node, any_port());
        servers.push(server);
        targets.push(target(name, address));
    }
    let version = Version::new(1, 1);
    harness.push.publish(&harness.key, snapshot(version), targets);
    for uid in ["c-0-uid", "c-1-uid"] {
        let report = harness.until(uid, |report| report.has(version)).await;
        assert_eq!(report.applied, Some(Applied { version, ring_hash: 7, boot: 42 }));
    }
}

#[tokio::test]
async fn a_newer_snapshot_is_sent_immediately_and_replaces_older_ones() {
    let mut harness = Harness::new();
    let node = Arc::new(Node { name: "c-0".into(), ..Node::default() });
    let (address, _server) = serve(Arc::clone(&node), any_port());
    let started = tokio::time::Instant::now();
    for sequence in 1..=100 {
        let newer = snapshot(Version::new(1, sequence));
        harness.push.publish(&harness.key, newer, vec![target("c-0", address)]);
    }
    harness.until("c-0-uid", |report| report.has(Version::new(1, 100))).await;
    assert!(node.requests.load(Ordering::SeqCst) < 100, "older snapshots are skipped");
    assert!(started.elapsed() < Duration::from_secs(3), "it does not wait for the next poll");
}

#[tokio::test]
async fn a_change_of_an_idle_node_arrives_immediately() {
    let mut harness = Harness::new();
    let node = Arc::new(Node { name: "c-0".into(), state: watch::Sender::new(1), ..Node::default() });
    let (address, _server) = serve(Arc::clone(&node), any_port());
    let version = Version::new(1, 1);
    harness.push.publish(&harness.key, snapshot(version), vec![target("c-0", address)]);
    harness.until("c-0-uid", |report| report.has(version)).await;
    node.wait_for_callers(1).await;

    let began = tokio::time::Instant::now();
    *node.applied.lock() = Version::new(1, 2);
    node.state.send_replace(BUSY);
    harness.until("c-0-uid", |report| report.has(Version::new(1, 2)) && report.taking_over).await;
    assert!(began.elapsed() < node::POLL_INTERVAL / 2, "it does not wait for the next poll");
    assert!(node.requests.load(Ordering::SeqCst) <= 3, "a push, a long poll, and perhaps the next request");
}

#[tokio::test]
async fn a_newer_snapshot_is_sent_while_an_answer_is_delayed() {
    let mut harness = Harness::new();
    let node = Arc::new(Node { name: "c-0".into(), state: watch::Sender::new(1), ..Node::default() });
    let (address, _server) = serve(Arc::clone(&node), any_port());
    let began = tokio::time::Instant::now();
    for sequence in 1..=3 {
        let version = Version::new(1, sequence);
        harness.push.publish(&harness.key, snapshot(version), vec![target("c-0", address)]);
        harness.until("c-0-uid", |report| report.has(version)).await;
        node.wait_for_callers(1).await;
    }
    assert!(began.elapsed() < node::POLL_INTERVAL, "it does not wait for the delayed answer");
}

#[tokio::test]
async fn a_rejection_is_stored_with_its_errors_and_removed_later() {
    let mut harness = Harness::new();
    let node = Arc::new(Node { name: "c-0".into(), rejects: AtomicBool::new(true), ..Node::default() });
    let (address, _server) = serve(Arc::clone(&node), any_port());
    let version = Version::new(1, 1);
    harness.push.publish(&harness.key, snapshot(version), vec![target("c-0", address)]);
    let report = harness.until("c-0-uid", |report| report.refusal.is_some()).await;
    let refusal = report.refusal.expect("it refused");
    assert_eq!((refusal.version, refusal.faults), (version, vec!["too much".to_owned()]));
    assert!(!harness.push.reports(&harness.key).all()["c-0-uid"].has(version));

    node.rejects.store(false, Ordering::SeqCst);
    let report = harness.until("c-0-uid", |report| report.has(version)).await;
    assert_eq!(report.refusal, None);
}

#[tokio::test]
async fn a_node_that_does_not_listen_yet_is_retried() {
    let mut harness = Harness::new();
    let (address, server) = serve(Arc::new(Node::default()), any_port());
    drop(server);
    let version = Version::new(1, 1);
    harness.push.publish(&harness.key, snapshot(version), vec![target("c-0", address)]);
    harness.until("c-0-uid", |report| report.unreachable.is_some()).await;

    let (_, _server) = serve(Arc::new(Node { name: "c-0".into(), ..Node::default() }), address);
    let report = harness.until("c-0-uid", |report| report.has(version)).await;
    assert_eq!(report.unreachable, None);
}

#[tokio::test]
async fn a_restarted_node_without_a_membership_is_noticed() {
    let mut harness = Harness::new();
    let first = Arc::new(Node { name: "c-0".into(), boot: 1, ..Node::default() });
    let (address, server) = serve(first, any_port());
    let version = Version::new(1, 1);
    harness.push.publish(&harness.key, snapshot(version), vec![target("c-0", address)]);
    harness.until("c-0-uid", |report| report.has(version)).await;

    drop(server);
    harness.until("c-0-uid", |report| report.unreachable.is_some()).await;
    let (_, _server) = serve(Arc::new(Node { name: "c-0".into(), boot: 2, ..Node::default() }), address);
    harness.until("c-0-uid", |report| report.applied.is_some_and(|applied| applied.boot == 2)).await;
}

#[tokio::test]
async fn a_node_with_a_newer_version_is_reported() {
    let mut harness = Harness::new();
    let ahead = Version::new(9, 9);
    let node = Arc::new(Node { name: "c-0".into(), applied: Mutex::new(ahead), ..Node::default() });
    let (address, _server) = serve(node, any_port());
    harness.push.publish(&harness.key, snapshot(Version::new(1, 1)), vec![target("c-0", address)]);
    let report = harness.until("c-0-uid", |report| report.applied.is_some()).await;
    assert_eq!(report.applied.map(|applied| applied.version), Some(ahead));
    assert_eq!(groupcache_control::report::highest(&harness.push.reports(&harness.key).all()), ahead);
}

#[tokio::test]
async fn another_pod_at_the_same_address_is_recognized() {
    let mut harness = Harness::new();
    let node = Arc::new(Node { name: "other".into(), ..Node::default() });
    let (address, _server) = serve(node, any_port());
    harness.push.publish(&harness.key, snapshot(Version::new(1, 1)), vec![target("c-0", address)]);
    let report = harness.until("c-0-uid", |report| report.unreachable.is_some()).await;
    assert!(report.unreachable.is_some_and(|why| why.contains("another node")));
}

#[tokio::test]
async fn the_reports_of_removed_pods_are_deleted() {
    let mut harness = Harness::new();
    let node = Arc::new(Node { name: "c-0".into(), ..Node::default() });
    let (address, _server) = serve(node, any_port());
    let version = Version::new(1, 1);
    harness.push.publish(&harness.key, snapshot(version), vec![target("c-0", address)]);
    harness.until("c-0-uid", |report| report.has(version)).await;
    harness.push.publish(&harness.key, snapshot(version), Vec::new());
    assert!(harness.push.reports(&harness.key).all().is_empty());
    harness.push.forget(&harness.key);
    assert!(harness.push.clusters.lock().is_empty());
}

/// Catches: requests to one node after the other; a wait for a frozen node.
#[tokio::test]
async fn nodes_are_asked_in_parallel_and_a_frozen_one_delays_no_other() {
    let version = Version::new(3, 20);
    let signed = snapshot(version).signed;
    let healthy = Node::with("c-0", signed.clone());
    let frozen = |name: &str| Node { name: name.into(), ..Node::default() };
    let mut servers = Vec::new();
    let mut targets = vec![target("c-3", any_port())];
    for node in [frozen("c-1"), healthy, frozen("c-2")] {
        let name = node.name.clone();
        let (address, server) = serve(Arc::new(node), any_port());
        servers.push(server);
        targets.push(target(&name, address));
    }
    let answers = tokio::time::timeout(WAIT_TIMEOUT / 4, ask::snapshots(&targets)).await;
    assert_eq!(answers.expect("an answer in time"), [signed]);
}
