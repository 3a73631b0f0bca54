//! Fixed memberships: nodes with different lists of members reject each other's calls and report it.

use std::net::SocketAddr;

use groupcache_launcher::ports::free_port;
use groupcache_node::node::Node;
use groupcache_proto::cluster::{AnnounceRequest, Caller, Configuration, SignedSnapshot};
use groupcache_proto::convert;
use groupcache_ring::{Member, Snapshot, Version};
use tonic::Code;

use crate::edit_settings::EditSettings;
use crate::support::{
    Cluster, Source, changed, client, cluster_client, failed_nodes, get, remove, start, until, users, value,
};

/// The snapshot that a node makes of its list of members.
pub(crate) fn fixed_snapshot(members: &[(&str, SocketAddr)], configuration: Configuration) -> SignedSnapshot {
    let members: Vec<Member> =
        members.iter().map(|(name, address)| Member::active(*name, address.to_string())).collect();
    let mut voters: Vec<String> = members.iter().map(|member| member.name.clone()).collect();
    voters.truncate(if members.len().is_multiple_of(2) { members.len() - 1 } else { members.len() });
    let version = Version::new(1, 1);
    let snapshot = Snapshot::new("fixed", version, version, voters, members).unwrap();
    convert::unsigned(&convert::snapshot_to_wire(&snapshot, configuration))
}

pub(crate) async fn start_fixed((name, address): (&str, SocketAddr), fixed: SignedSnapshot) -> Node {
    start(changed(name, |member| (member.cluster_address, member.fixed) = (address, Some(fixed)))).await
}

fn disagreement(node: &Node) -> Option<String> {
    let missing = node.readiness().missing().into_iter().find(|missing| missing.name == "agreement");
    missing.map(|missing| missing.reason)
}

/// Fails if nodes compare only the versions of their memberships.
#[tokio::test]
async fn a_node_with_another_list_of_members_is_rejected_and_not_ready() {
    let source = Source::start().await;
    let all = [("a", free_port()), ("b", free_port()), ("c", free_port())];
    // The order of the list and a node's own settings may differ.
    let mut other_ttl = users(source.address);
    other_ttl.set_group("ttlSeconds", 60);
    let a = start_fixed(all[0], fixed_snapshot(&[all[0], all[1]], users(source.address))).await;
    let b = start_fixed(all[1], fixed_snapshot(&[all[1], all[0]], other_ttl)).await;
    a.readiness().ready().await;
    b.readiness().ready().await;
    let c = start_fixed(all[2], fixed_snapshot(&all, users(source.address))).await;
    until(async || disagreement(&c).is_some()).await;
    let reason = disagreement(&c).unwrap();
    assert!(reason.starts_with("a") && reason.contains("another list of members"), "{reason}");
    assert_eq!((disagreement(&a), disagreement(&b)), (None, None));

    assert_eq!(value(&c, "k").await, "k");
    source.put("k", "new");
    client(&a).await.remove(remove("k")).await.unwrap();
    for node in [&a, &b, &c] {
        assert_eq!(value(node, "k").await, "new");
    }
    let refused = loop {
        let refused = client(&c).await.remove(remove("k")).await.unwrap_err();
        // On a busy host the other nodes may only have been slow.
        if !refused.message().contains("no answer before the deadline") {
            break refused;
        }
    };
    assert_eq!(
        (refused.code(), failed_nodes(&refused)),
        (Code::Unavailable, vec!["a".to_owned(), "b".to_owned()])
    );
    assert!(refused.message().contains("another list of members"), "{}", refused.message());
}

/// The simulation of `groupcache-member` tries many more changes. This adds the real transport.
#[tokio::test]
async fn removes_fail_while_two_lists_have_a_majority_and_succeed_when_one_has_stopped() {
    let source = Source::start().await;
    let all = [("a", free_port()), ("b", free_port()), ("c", free_port())];
    let a = start_fixed(all[0], fixed_snapshot(&all[..1], users(source.address))).await;
    let b = start_fixed(all[1], fixed_snapshot(&all, users(source.address))).await;
    let c = start_fixed(all[2], fixed_snapshot(&all, users(source.address))).await;
    let cluster = Cluster { nodes: vec![a, b, c], configuration: users(source.address) };
    cluster.wait_until_serving().await;
    for node in &cluster.nodes {
        let refused = client(node).await.remove(remove("k")).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    }

    let mut nodes = cluster.nodes;
    nodes.truncate(1);
    // A refused connection shows that a voter has stopped.
    until(async || client(&nodes[0]).await.remove(remove("k")).await.is_ok()).await;
}

/// Catches: a key-value group that exists twice, so that each side accepts writes which the other never sees.
#[tokio::test]
async fn no_key_value_group_starts_beside_another_list_with_a_majority() {
    let source = Source::start().await;
    let settings = r#"{"groups": [{"name": "users", "loader": "None", "maxBytes": "16Mi"}]}"#.to_owned();
    let configuration = Configuration { settings, ..users(source.address) };
    let all = [("a", free_port()), ("b", free_port()), ("c", free_port())];
    let _b = start_fixed(all[1], fixed_snapshot(&all, configuration.clone())).await;
    let _c = start_fixed(all[2], fixed_snapshot(&all, configuration.clone())).await;
    let a = start_fixed(all[0], fixed_snapshot(&all[..1], configuration)).await;
    until(async || a.readiness().missing().iter().any(|it| it.reason.contains("member lists differ"))).await;
}

/// Fails if nodes call a member at the address that it advertises, although that is 0.0.0.0.
#[tokio::test]
async fn a_member_that_announces_0_0_0_0_is_called_at_its_listed_address() {
    let source = Source::start().await;
    let all = [("a", free_port()), ("b", free_port())];
    let snapshot = fixed_snapshot(&all, users(source.address));
    let a = start_fixed(all[0], snapshot.clone()).await;
    let b = start_fixed(all[1], snapshot).await;
    let cluster = Cluster { nodes: vec![a, b], configuration: users(source.address) };
    cluster.wait_until_serving().await;
    let boot = cluster.nodes[1].membership().me().boot;
    let caller = Some(Caller { node: "b".into(), boot, ..Caller::default() });
    let address = format!("0.0.0.0:{}", free_port().port());
    let announce = AnnounceRequest { caller, address, ..AnnounceRequest::default() };
    cluster_client(&cluster.nodes[0]).announce(announce).await.unwrap();
    let request = get(cluster.key_of(1, "key"));
    let answer = client(&cluster.nodes[0]).await.get(request).await.unwrap().into_inner();
    assert_eq!(answer.source(), groupcache_proto::cache::Source::Peer);
}
