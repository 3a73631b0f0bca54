//! Snapshots: pushed to the cluster port, kept over a restart, and fetched from other nodes.

use groupcache_node::node::Node;
use groupcache_proto::cluster::{
    ApplyOutcome, ApplyRequest, Configuration, DescribeRequest, FetchRequest, MemberState,
};
use groupcache_proto::cluster::{Caller, FetchSnapshotRequest};
use groupcache_proto::convert;
use groupcache_ring::{Member, Version};
use prost::Message;
use tonic::Code;

use crate::edit_settings::EditSettings;
use crate::support::{
    Cluster, Source, apply, changed, client, cluster_client, config, metric, remove, snapshot, start, until,
    users, value,
};

/// The members of a cluster with this node alone.
fn only_member(node: &Node) -> Vec<Member> {
    vec![Member::active(&*node.membership().me().name, node.cluster.to_string())]
}

/// Fails if the response and the log are as large as the errors that a caller sends.
#[tokio::test]
async fn a_snapshot_with_many_errors_gets_a_short_response() {
    let node = start(config("a")).await;
    let mut wrong = snapshot(Version::new(1, 1), only_member(&node), Configuration::default());
    let invalid_member = groupcache_proto::cluster::Member { name: "B A D".into(), ..Default::default() };
    wrong.members = vec![invalid_member; 100_000];
    wrong.members[0].name = "x".repeat(1 << 20);
    let refused = apply(&node, wrong).await;
    assert_eq!(refused.outcome(), ApplyOutcome::Refused);
    assert!(refused.faults.last().unwrap().ends_with("more errors"), "{:?}", refused.faults.last());
    assert!(refused.encoded_len() < 64 << 10, "{} bytes", refused.encoded_len());
    assert!(node.membership().in_force().is_none());
}

#[tokio::test]
async fn the_response_to_a_push_has_its_outcome_and_the_version_in_force() {
    let node = start(config("a")).await;
    let with_version = |version| snapshot(version, only_member(&node), Configuration::default());
    let mut foreign = with_version(Version::new(9, 9));
    foreign.cluster_uid = "another".into();
    for (pushed, outcome) in [
        (with_version(Version::new(1, 2)), ApplyOutcome::Adopted),
        (with_version(Version::new(1, 1)), ApplyOutcome::Older),
        (with_version(Version::new(1, 2)), ApplyOutcome::Unchanged),
        (foreign, ApplyOutcome::Refused),
    ] {
        let answer = apply(&node, pushed).await;
        assert_eq!((answer.outcome(), answer.boot), (outcome, node.membership().me().boot));
        assert_eq!(convert::version(answer.version.as_ref()), Version::new(1, 2));
        assert_eq!(answer.faults.len(), usize::from(outcome == ApplyOutcome::Refused), "{answer:?}");
    }
}

#[tokio::test]
async fn a_push_or_call_for_another_node_or_process_is_rejected() {
    let node = start(changed("a", |member| member.pod_uid = "uid-a".into())).await;
    let signed =
        convert::unsigned(&snapshot(Version::new(1, 1), only_member(&node), Configuration::default()));
    let mut client = cluster_client(&node);
    for (name, uid) in [("b", ""), ("a", "uid-of-the-former-pod")] {
        let request = ApplyRequest {
            snapshot: Some(signed.clone()),
            expected_node: name.into(),
            expected_pod_uid: uid.into(),
            ..ApplyRequest::default()
        };
        let refused = client.apply(request).await.unwrap().into_inner();
        assert_eq!(refused.outcome(), ApplyOutcome::Refused, "{refused:?}");
    }
    let boot = node.membership().me().boot;
    for (name, boot) in [("b", 0), ("a", boot ^ 1)] {
        let caller = Caller { expected_node: name.into(), expected_boot: boot, ..Default::default() };
        let request = FetchRequest { caller: Some(caller.clone()), ..Default::default() };
        assert_eq!(client.fetch(request).await.unwrap_err().code(), Code::FailedPrecondition);
        let request = FetchSnapshotRequest { caller: Some(caller) };
        assert_eq!(client.fetch_snapshot(request).await.unwrap_err().code(), Code::FailedPrecondition);
    }
}

/// Fails if the node is ready before it has its first read lease, or stays not ready afterwards.
#[tokio::test]
async fn a_node_is_ready_once_it_is_a_member_and_holds_a_lease() {
    let node = start(config("a")).await;
    let reason = |name: &str| {
        let missing = node.readiness().missing().into_iter().find(|missing| missing.name == name);
        missing.map(|missing| missing.reason).unwrap_or_default()
    };
    assert_eq!(reason("membership"), "no snapshot has been applied yet");
    let mut changes = node.readiness().follow();
    changes.next().await;
    let others = vec![Member::active("b", "127.0.0.1:1")];
    apply(&node, snapshot(Version::new(1, 1), others, Configuration::default())).await;
    changes.next().await.unwrap();
    assert_eq!(reason("membership"), "snapshot 1.1 does not contain this node");
    // A loader that does not exist does not affect readiness.
    let nowhere = users(([127, 0, 0, 1], 1).into());
    apply(&node, snapshot(Version::new(1, 2), only_member(&node), nowhere)).await;
    // The node gets its read lease a moment later, and then reports it.
    let described = cluster_client(&node).describe(DescribeRequest {}).await.unwrap().into_inner();
    assert!(!described.serves_copies);
    assert_eq!(metric(&node, "groupcache_serving_copies").await, 0);
    assert!(!node.readiness().is_ready());
    node.readiness().ready().await;
    assert_eq!(metric(&node, "groupcache_serving_copies").await, 1);
    let described = cluster_client(&node).describe(DescribeRequest {}).await.unwrap().into_inner();
    assert_eq!((described.state(), described.serves_copies), (MemberState::Active, true));
    assert_eq!(described.groups[0].name, "users");
}

#[tokio::test]
async fn a_restarted_node_serves_with_its_stored_snapshot() {
    let source = Source::start().await;
    let folder = tempfile::tempdir().unwrap();
    let config = changed("a", |member| member.snapshot_dir = Some(folder.path().to_owned()));
    let node = start(config.clone()).await;
    let pushed = snapshot(Version::new(3, 4), only_member(&node), users(source.address));
    apply(&node, pushed).await;
    let file = folder.path().join("snapshot.pb");
    while !file.exists() {
        tokio::task::yield_now().await;
    }
    node.kill().await;

    let restarted = start(config.clone()).await;
    restarted.readiness().ready().await;
    assert_eq!(restarted.membership().version(), Version::new(3, 4));
    assert_eq!(value(&restarted, "k").await, "k");
    restarted.kill().await;

    std::fs::write(&file, b"\xFF\xFF damaged").unwrap();
    let empty = start(config).await;
    assert_eq!(empty.membership().version(), Version::PROVISIONAL);
    assert!(!empty.readiness().is_ready());
}

#[tokio::test]
async fn a_new_node_serves_with_the_snapshot_of_the_ledger() {
    let source = Source::start().await;
    let folder = tempfile::tempdir().unwrap();
    let ledger = folder.path().join("snapshot");
    let config = changed("a", |member| member.ledger = Some(ledger.clone()));
    let empty = start(config.clone()).await;
    assert!(!empty.readiness().is_ready(), "there is no ledger yet");
    let ledger_snapshot = snapshot(Version::new(3, 4), only_member(&empty), users(source.address));
    std::fs::write(&ledger, convert::unsigned(&ledger_snapshot).encode_to_vec()).unwrap();
    empty.kill().await;

    let node = start(config).await;

    node.readiness().ready().await;
    assert_eq!(node.membership().version(), Version::new(3, 4));
    assert_eq!(value(&node, "k").await, "k");
}

#[tokio::test]
async fn a_node_with_an_older_snapshot_fetches_the_newer_one_from_a_peer() {
    let source = Source::start().await;
    let cluster = Cluster::start(3, users(source.address)).await;
    let [a, b, c] = &cluster.nodes[..] else { panic!("three nodes") };
    let mut newer = cluster.snapshot(Version::new(1, 2));
    newer.configuration.as_mut().unwrap().set_group("ttlSeconds", 60);
    apply(a, newer).await;
    // Node b learns of the newer version from a's request.
    value(a, &cluster.key_of(1, "key")).await;
    let mut in_force = b.membership().subscribe();
    in_force
        .wait_for(|now| now.as_ref().is_some_and(|now| now.view.version() == Version::new(1, 2)))
        .await
        .unwrap();
    // Node c learns of it from b's response.
    value(c, &cluster.key_of(1, "other")).await;
    let mut in_force = c.membership().subscribe();
    in_force
        .wait_for(|now| now.as_ref().is_some_and(|now| now.view.version() == Version::new(1, 2)))
        .await
        .unwrap();
}

#[tokio::test]
async fn a_node_fetches_a_newer_snapshot_before_it_answers_unknown_group() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, users(source.address)).await;
    let mut newer = cluster.snapshot(Version::new(1, 2));
    newer.configuration.as_mut().unwrap().add_group("new");
    apply(&cluster.nodes[0], newer).await;
    let key = cluster.key_of(1, "key");
    let mut client = crate::support::client(&cluster.nodes[0]).await;
    let request = groupcache_proto::cache::GetRequest { group: "new".into(), ..crate::support::get(key) };
    let answer = client.get(request).await.unwrap().into_inner();
    assert_eq!(answer.source(), groupcache_proto::cache::Source::Peer);
}

/// Fails if a new process announces itself only once. A node that misses the announcement would keep calling the
/// previous process.
#[tokio::test]
async fn a_new_process_announces_itself_again_to_a_node_that_missed_it() {
    let source = Source::start().await;
    let nodes = [start(config("a")).await, start(config("b")).await];
    let cluster = Cluster { nodes: nodes.into(), configuration: users(source.address) };
    // This membership is from before a restart of both nodes.
    let mut members = cluster.members();
    members.iter_mut().for_each(|member| member.boot ^= 1);
    let outdated = snapshot(Version::new(1, 1), members, users(source.address));
    apply(&cluster.nodes[1], outdated.clone()).await;
    // Node a ignores this announcement, because it has no membership yet.
    let announced = "groupcache_peer_requests_total{call=\"announce\",code=\"ok\"}";
    until(async || metric(&cluster.nodes[1], announced).await > 0).await;
    apply(&cluster.nodes[0], outdated).await;
    cluster.wait_until_serving().await;
    let theirs = cluster.key_of(1, "k");
    let mine = cluster.key_of(0, "k");
    client(&cluster.nodes[0]).await.remove(remove(&theirs)).await.unwrap();
    assert_eq!(cluster.nodes[0].groups().get("users").unwrap().stats().removes_barred, 0);
    for key in [&theirs, &mine] {
        for node in [0, 1, 0, 1] {
            assert_eq!(value(&cluster.nodes[node], key).await, *key);
        }
        assert_eq!(source.loads_of(key), 1);
    }
}
