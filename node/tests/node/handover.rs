//! Handoff: a node that joins a cluster receives the entries that it now owns.

use groupcache_node::node::Node;
use groupcache_proto::cluster::{ApplyRequest, Configuration};
use groupcache_proto::convert;
use groupcache_ring::{Ring, Snapshot, State, Version};

use crate::support::{Cluster, Source, apply, cluster_client, config, start, until, users, value};

/// Pushes a membership in which the first node is the only voter and the last one has this state. Waits until the nodes
/// hold read leases.
async fn push(cluster: &Cluster, sequence: u64, state_of_last: State) {
    let version = Version::new(1, sequence);
    let mut members = cluster.members();
    members.last_mut().unwrap().state = state_of_last;
    let snapshot = Snapshot::new("uid", version, version, vec!["a".into()], members).unwrap();
    let snapshot = convert::snapshot_to_wire(&snapshot, cluster.configuration.clone());
    for node in &cluster.nodes {
        assert_eq!(apply(node, snapshot.clone()).await.faults, Vec::<String>::new());
    }
    let may_keep = |node: &&Node| node.groups().view().unwrap().may_keep();
    for node in cluster.nodes.iter().filter(may_keep) {
        let leases = node.groups().leases().clone();
        until(async || leases.serves(leases.clock().now())).await;
    }
}

fn stats(node: &Node) -> groupcache_cluster::stats::Stats {
    node.groups().get("users").unwrap().stats()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_added_node_receives_its_partition_and_no_key_is_loaded_again() {
    let source = Source::start().await;
    let configuration =
        Configuration { staleness_bound_ms: 1_000, purge_timeout_ms: 500, ..users(source.address) };
    let nodes = vec![start(config("a")).await, start(config("b")).await];
    let mut cluster = Cluster { nodes, configuration };
    push(&cluster, 1, State::Active).await;
    let keys: Vec<String> = (0..150).map(|n| format!("key-{n}")).collect();
    for key in &keys {
        assert_eq!(value(&cluster.nodes[0], key).await, *key);
    }
    cluster.nodes.push(start(config("c")).await);
    push(&cluster, 2, State::Joining).await;
    push(&cluster, 3, State::Active).await;
    let ring = Ring::new(&cluster.members());
    let moved = keys.iter().filter(|key| ring.owner(key.as_bytes()) == Some(2)).count() as u64;
    let new = &cluster.nodes[2];
    until(async || stats(new).taken_over >= moved && !new.groups().are_taking_over()).await;
    assert_eq!((stats(new).offered, stats(new).taken_over), (moved, moved));
    let response = cluster_client(new).apply(ApplyRequest::default()).await.unwrap();
    assert_eq!(response.get_ref().handoff.unwrap().percent, 100);
    for key in &keys {
        assert_eq!(value(new, key).await, *key);
        assert_eq!(source.loads_of(key), 1, "{key}");
    }
}
