//! Several nodes: one load per key, Removes that reach all nodes, and nodes that die or are replaced.

use std::collections::HashSet;
use std::time::Duration;

use futures::future::join_all;
use groupcache_member::peers::IdleTimeout;
use groupcache_ring::{Member, State, Version};

use crate::support::{
    Cluster, Source, apply, changed, client, cluster_client, config, get, remove, snapshot, start, text,
    users, value,
};
use crate::virtual_time;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_gets_of_an_uncached_key_cause_one_load() {
    let source = Source::start().await;
    let mut configuration = users(source.address);
    configuration.staleness_bound_ms = 5_000;
    let cluster = Cluster::start(3, configuration).await;
    let clients = join_all(cluster.nodes.iter().map(client)).await;
    let stats = || cluster.nodes.iter().map(|node| node.groups().get("users").unwrap().stats());
    // On a busy host a thousand callers can delay heartbeats, and a node that loses its read lease must load again.
    // Such a round proves nothing.
    let without_lease = || stats().map(|stats| stats.lapses + stats.passed_through).sum::<u64>();
    for key in (0..20).map(|round| format!("cold-{round}")) {
        cluster.wait_until_serving().await;
        let before = without_lease();
        let gets = (0..1000).map(|n| {
            let mut client = clients[n % 3].clone();
            let mut request = tonic::Request::new(get(key.clone()));
            request.set_timeout(Duration::from_secs(30));
            tokio::spawn(async move { client.get(request).await })
        });
        let answers = join_all(gets).await;
        if without_lease() == before {
            for answer in answers {
                assert_eq!(text(&answer.unwrap().unwrap().into_inner()), key);
            }
            assert_eq!(source.loads_of(&key), 1, "{:#?}", stats().collect::<Vec<_>>());
            return;
        }
    }
    panic!("the nodes lost their read leases in every round");
}

#[tokio::test]
async fn after_a_remove_every_node_returns_the_new_value() {
    let source = Source::start().await;
    let cluster = Cluster::start(3, users(source.address)).await;
    for round in 0..20 {
        let key = format!("key-{}", round % 4);
        source.put(&key, &format!("value-{round}"));
        let node = &cluster.nodes[round % 3];
        client(node).await.remove(remove(&key)).await.unwrap();
        for node in &cluster.nodes {
            assert_eq!(value(node, &key).await, format!("value-{round}"));
        }
    }
}

/// Fails if a node forwards a fetch, or lets it wait for its own fetch of the same key. The nodes would then wait for
/// each other.
#[tokio::test]
async fn two_nodes_that_take_each_other_for_the_owner_still_answer() {
    let source = Source::start().await;
    let nodes = vec![start(config("a")).await, start(config("b")).await];
    let cluster = Cluster { nodes, configuration: users(source.address) };
    for (me, node) in cluster.nodes.iter().enumerate() {
        let mut members = cluster.members();
        members[me].state = State::Joining;
        let pushed = snapshot(Version::new(1, 1), members, cluster.configuration.clone());
        assert_eq!(apply(node, pushed).await.faults, Vec::<String>::new());
    }
    let gets = (0..20).map(|n| {
        let node = &cluster.nodes[n % 2];
        let key = format!("slow-{}", n / 2);
        async move { (value(node, &key).await, key) }
    });
    // Each of ten keys is requested at both nodes, and loaded once by each of them.
    source.release_slow_loads(20);
    for (answer, key) in join_all(gets).await {
        assert_eq!(answer, key);
        assert_eq!(source.loads_of(&key), 2);
    }
}

#[tokio::test]
async fn gets_of_a_dead_nodes_keys_go_to_the_second_owner() {
    let source = Source::start().await;
    let mut cluster = Cluster::start(3, users(source.address)).await;
    let ring = groupcache_ring::Ring::new(&cluster.members());
    // The owner is c and the second owner b, so that a has to ask both.
    let keys: Vec<String> = (0..)
        .map(|n| format!("key-{n}"))
        .filter(|key| ring.ranked(key.as_bytes(), 2) == [2, 1])
        .take(10)
        .collect();
    cluster.nodes.remove(2).kill().await;
    for key in &keys {
        assert_eq!(value(&cluster.nodes[0], key).await, *key);
        assert_eq!(source.loads_of(key), 1);
    }
    let stats = cluster.nodes[0].groups().get("users").unwrap().stats();
    assert_eq!(stats.second_owner_fetches, 10, "{stats:?}");
    assert_eq!(cluster.nodes[1].groups().get("users").unwrap().stats().loads, 10);
}

#[tokio::test]
async fn an_unresponsive_owner_delays_a_get_only_by_milliseconds() {
    virtual_time::start();
    let source = Source::start().await;
    // The member accepts connections but never answers.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let node = virtual_time::node(changed("a", |member| member.idle_timeout = IdleTimeout::default())).await;
    let members = vec![
        Member::active("a", node.cluster.to_string()),
        Member::active("silent", silent.local_addr().unwrap().to_string()),
    ];
    let ring = groupcache_ring::Ring::new(&members);
    let key = (0..).map(|n| format!("key-{n}")).find(|key| ring.owner(key.as_bytes()) == Some(1)).unwrap();
    apply(&node, snapshot(Version::new(1, 1), members, users(source.address))).await;
    let started = tokio::time::Instant::now();
    assert_eq!(value(&node, &key).await, key);
    let took = started.elapsed();
    assert!(took >= Duration::from_millis(140) && took < Duration::from_millis(1500), "{took:?}");
}

#[tokio::test]
async fn a_new_process_announces_its_address_to_the_other_nodes() {
    let source = Source::start().await;
    let mut cluster = Cluster::start(2, users(source.address)).await;
    let snapshot = cluster.snapshot(Version::new(1, 1));
    let key = cluster.key_of(1, "key");
    cluster.nodes.remove(1).kill().await;
    // The new process has the same name but another address, and gets the same old snapshot.
    let replacement = start(config("b")).await;
    apply(&replacement, snapshot).await;
    let boots: HashSet<u64> =
        [replacement.membership().me().boot, cluster.nodes[0].membership().me().boot].into();
    assert_eq!(boots.len(), 2);
    // It announces its address after the push. Until then the other node does not call it.
    let peer_gets = || replacement.groups().get("users").unwrap().stats().peer_gets;
    let mut round = 0;
    while peer_gets() == 0 {
        round += 1;
        client(&cluster.nodes[0]).await.remove(remove(&key)).await.ok();
        assert_eq!(value(&cluster.nodes[0], &key).await, key);
        assert!(round < 10_000, "the new process is never called");
    }
}

#[tokio::test]
async fn an_owner_sends_keepalives_while_it_loads() {
    use groupcache_proto::cluster::{FetchRequest, fetch_response::Outcome};
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let request =
        FetchRequest { group: "users".into(), key: "slow".into(), deadline_ms: 10_000, ..Default::default() };
    let mut answers = cluster_client(&cluster.nodes[0]).fetch(request).await.unwrap().into_inner();
    let first = answers.message().await.unwrap().unwrap();
    assert!(matches!(first.outcome, Some(Outcome::Pending(_))), "{first:?}");
    source.release_slow_loads(1);
    let last = loop {
        let answer = answers.message().await.unwrap().unwrap();
        if !matches!(answer.outcome, Some(Outcome::Pending(_))) {
            break answer;
        }
    };
    assert!(matches!(last.outcome, Some(Outcome::Value(_))), "{last:?}");
    assert!(answers.message().await.unwrap().is_none());
}
