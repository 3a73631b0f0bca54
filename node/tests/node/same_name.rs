//! Two processes with the name of one member: only one of them acts as the member, and a Remove reaches that one.

use std::time::Duration;

use groupcache_launcher::ports::free_port;
use groupcache_node::node::Node;
use groupcache_ring::{Member, Version};
use tokio::net::TcpListener;
use tokio::time::{Instant, timeout};

use crate::fixed::{fixed_snapshot, start_fixed};
use crate::streams::{long_idle_timeout, peers_of, purge_request};
use crate::support::{
    Cluster, Source, apply, client, config, metric, remove, snapshot, start, until, users, value,
    wait_until_serving,
};

/// Waits until the node reports that another process has its name.
async fn wait_for_refusal(node: &Node) {
    let is_refused = async || {
        let missing = node.readiness().missing();
        missing.iter().any(|missing| missing.reason.contains("two processes have the same name"))
    };
    until(is_refused).await;
}

/// Removes a key that `holders` have cached, and checks that all nodes then return the new value.
async fn check_remove(source: &Source, key: &str, at: &Node, nodes: &[&Node]) {
    for node in nodes {
        value(node, key).await;
    }
    let new = format!("{key} after a Remove");
    source.put(key, &new);
    client(at).await.remove(remove(key)).await.unwrap();
    for node in nodes {
        assert_eq!(value(node, key).await, new);
    }
}

/// Fails if nodes believe an announcement while the member's previous process still runs, or never do.
#[tokio::test]
async fn a_replacement_gets_no_calls_until_the_previous_process_has_ended() {
    let source = Source::start().await;
    let mut cluster = Cluster::start(3, users(source.address)).await;
    let second = start(config("b")).await;
    assert_eq!(apply(&second, cluster.snapshot(Version::new(1, 1))).await.faults, Vec::<String>::new());
    wait_for_refusal(&second).await;
    let key = cluster.key_of(1, "key");
    let [a, b, c] = &cluster.nodes[..] else { panic!("three nodes") };
    check_remove(&source, &key, a, &[a, b, c, &second]).await;
    client(&second).await.remove(remove(&key)).await.unwrap_err();
    // A process may call before it has given way. If it does not say which process it is, only its name counts.
    for (boot, is_accepted) in [(second.membership().me().boot, false), (0, true)] {
        let caller = peers_of("b", boot, long_idle_timeout());
        assert_eq!(caller.ask(&cluster.members()[0], purge_request(&key)).await.is_ok(), is_accepted);
    }

    cluster.nodes.remove(1).kill().await;
    wait_until_serving(&second).await;
    second.readiness().ready().await;
    let [a, c] = &cluster.nodes[..] else { panic!("two nodes") };
    check_remove(&source, &key, a, &[a, c, &second]).await;
    check_remove(&source, &key, &second, &[a, c, &second]).await;
}

/// Fails if an unresponsive process is replaced while it may still hold a read lease: it may only be partitioned.
#[tokio::test]
async fn an_unresponsive_process_is_replaced_after_one_staleness_bound() {
    let source = Source::start().await;
    // The previous process accepts connections, but never answers.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let nodes = vec![start(config("a")).await];
    let cluster = Cluster { nodes, configuration: users(source.address) };
    let former = Member { boot: 7, ..Member::active("b", silent.local_addr().unwrap().to_string()) };
    let members = [cluster.members(), vec![former]].concat();
    let membership = snapshot(Version::new(1, 1), members, users(source.address));
    let second = start(config("b")).await;
    let started = Instant::now();
    apply(&cluster.nodes[0], membership.clone()).await;
    apply(&second, membership).await;
    let accepted = "groupcache_peer_requests_total{call=\"announce\",code=\"ok\"}";
    until(async || metric(&second, accepted).await > 0).await;
    assert!(started.elapsed() >= cluster.nodes[0].groups().leases().bound(), "{:?}", started.elapsed());
    wait_until_serving(&second).await;
}

/// Fails if a process acts as the member of a fixed list although another one is at that address; or if a restarted
/// process has to wait until its predecessor's read lease has expired.
#[tokio::test]
async fn the_member_of_a_fixed_list_is_the_process_at_its_address() {
    let source = Source::start().await;
    let bound = Duration::from_secs(4);
    let mut configuration = users(source.address);
    configuration.staleness_bound_ms = 4_000;
    let all = [("a", free_port()), ("b", free_port())];
    let snapshot = fixed_snapshot(&all, configuration.clone());
    let a = start_fixed(all[0], snapshot.clone()).await;
    let b = start_fixed(all[1], snapshot.clone()).await;
    // This process grants itself a read lease, because `a` is the only voter.
    let elsewhere = [("a", free_port()), all[1]];
    let second = start_fixed(elsewhere[0], fixed_snapshot(&elsewhere, configuration)).await;
    wait_for_refusal(&second).await;
    for node in [&a, &b] {
        wait_until_serving(node).await;
    }
    timeout(2 * bound, wait_until_serving(&second)).await.expect_err("it serves copies");
    check_remove(&source, "key", &b, &[&a, &b, &second]).await;
    client(&second).await.remove(remove("key")).await.unwrap_err();

    b.kill().await;
    let b = start_fixed(all[1], snapshot).await;
    timeout(bound / 2, wait_until_serving(&b)).await.expect("the successor does not get a lease immediately");
    check_remove(&source, "key", &a, &[&a, &b, &second]).await;
}
