//! The probes that tell the operator which members a node reaches, and the hold that keeps a node unready.

use std::time::Duration;

use groupcache_node::node::Node;
use groupcache_proto::cluster::{ApplyRequest, ApplyResponse, Configuration, Connectivity};
use groupcache_proto::convert;
use groupcache_proxy::Proxy;
use groupcache_ring::{Member, Version};
use tokio::time::timeout;

use crate::support::{apply, changed, cluster_client, snapshot, start};

const LIMIT: Duration = Duration::from_secs(60);

async fn start_pod(name: &str) -> Node {
    start(changed(name, |member| member.pod_uid = format!("uid-{name}"))).await
}

fn member(node: &Node) -> Member {
    let me = node.membership().me();
    Member {
        pod_uid: me.pod_uid.clone(),
        boot: me.boot,
        ..Member::active(&*me.name, node.cluster.to_string())
    }
}

fn request(sequence: u64, members: Vec<Member>) -> ApplyRequest {
    let snapshot = snapshot(Version::new(1, sequence), members, Configuration::default());
    ApplyRequest {
        snapshot: Some(convert::unsigned(&snapshot)),
        probe_peers: true,
        ..ApplyRequest::default()
    }
}

async fn push(node: &Node, request: ApplyRequest) -> ApplyResponse {
    cluster_client(node).apply(request).await.unwrap().into_inner()
}

/// Polls like the operator until the node reports what is wanted.
async fn until(
    node: &Node,
    mut request: ApplyRequest,
    is_wanted: impl Fn(&Connectivity) -> bool,
) -> Connectivity {
    let polling = async {
        loop {
            let answer = push(node, request.clone()).await;
            let connectivity = answer.connectivity.expect("the push asks for it");
            if is_wanted(&connectivity) {
                return connectivity;
            }
            request.known_state = answer.state;
            // The error of a probe does not end a poll.
            request.wait_ms = 200;
        }
    };
    timeout(LIMIT, polling).await.expect("the node never reported it")
}

#[tokio::test]
async fn a_member_is_probed_until_it_answers_and_again_after_its_restart() {
    let a = start_pod("a").await;
    let b = start_pod("b").await;
    let link = Proxy::to(b.cluster).unwrap();
    link.cut();
    let first = request(1, vec![member(&a), Member { address: link.address.to_string(), ..member(&b) }]);

    let failing = until(&a, first.clone(), |it| it.has_lease && !it.probe_error.is_empty()).await;
    assert_eq!(failing.reached, [0; 0], "a lone voter has a lease without any peer");
    assert!(failing.probe_error.starts_with(&format!("b at {}: ", link.address)), "{failing:?}");

    link.restore();
    let connected = until(&a, first, |it| !it.reached.is_empty()).await;
    assert_eq!(connected.reached, [member(&b).boot]);
    assert_eq!(connected.probe_error, "");

    let restarted = start_pod("b").await;
    let second = request(2, vec![member(&a), member(&restarted)]);
    until(&a, second, |it| it.reached == [member(&restarted).boot]).await;
}

#[tokio::test]
async fn another_process_at_the_address_of_a_member_does_not_count() {
    let a = start_pod("a").await;
    let b = start_pod("b").await;
    let former = Member { boot: member(&b).boot ^ 1, ..member(&b) };

    let report = until(&a, request(1, vec![member(&a), former]), |it| !it.probe_error.is_empty()).await;

    assert_eq!(report.reached, [0; 0]);
    assert!(report.probe_error.ends_with("another process has this address"), "{report:?}");
}

/// Catches: a hold that a deposed operator ends, or that stays after a rollback of the operator.
#[tokio::test]
async fn a_held_node_is_unready_until_a_push_with_its_snapshot_releases_it() {
    let a = start_pod("a").await;
    push(&a, request(2, vec![member(&a)])).await;
    timeout(LIMIT, a.readiness().ready()).await.unwrap();

    let mut changes = a.readiness().follow();
    push(&a, ApplyRequest { held: true, ..request(2, vec![member(&a)]) }).await;
    let unready = async { while !changes.next().await.unwrap().iter().any(|it| it.name == "peers") {} };
    timeout(LIMIT, unready).await.unwrap();
    let answer = push(&a, request(1, vec![member(&a)])).await;
    assert!(answer.connectivity.unwrap().held);

    let answer = apply(&a, snapshot(Version::new(1, 2), vec![member(&a)], Configuration::default())).await;
    assert_eq!(answer.connectivity, None, "an earlier operator does not ask");
    timeout(LIMIT, a.readiness().ready()).await.unwrap();
}
