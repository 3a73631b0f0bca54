//! Getters that are broken, slow, nested or return large values, at the owner and through another node.

use bytes::Bytes;
use groupcache_ports::deadlines::MAX_DEADLINE;
use groupcache_proto::cache::batch_call::Wanted;
use groupcache_proto::cache::getter_result::Outcome;
use groupcache_proto::cache::{GetterFailure, Keys};
use groupcache_proto::cluster::Configuration;
use serde_json::json;

use crate::session_stub::{Stub, loaded, result};
use crate::sessions::{Route, configuration, with_memory};
use crate::support::{Cluster, metric, text, value};
use crate::virtual_time;

/// One test, because a new cluster has to wait for its leases.
#[tokio::test]
async fn getters_are_protected_at_the_owner_and_at_another_node() {
    // Hundreds of relays share the nodes' thread, and must not cost them their leases.
    let configuration = Configuration { staleness_bound_ms: 10_000, ..configuration(&json!({})) };
    let cluster = Cluster::start_with(2, configuration, with_memory(2 << 30)).await;
    let routes = [0, 1].map(|node| Route { cluster: &cluster, node });
    for route in routes {
        a_result_outlives_its_callers(route).await;
        for healthy in routes {
            a_healthy_client_takes_over_from_an_ejected_one(route, healthy).await;
        }
    }
    a_nested_call_passes_the_relays_that_wait_for_it(routes[1]).await;
}

async fn a_result_outlives_its_callers(route: Route<'_>) {
    let key = route.key("abandoned");
    let mut stub = route.stub().await;
    stub.finishes_getter = true;
    let mut attempts = Vec::new();
    for _ in 0..2 {
        let call = stub.get_or_load(&key);
        attempts.push(stub.attempt().await);
        stub.cancel(call);
        stub.flush().await;
    }
    stub.send(loaded(attempts[0], "late"));
    assert_eq!(value(&route.cluster.nodes[0], &key).await, "late");
    while stub.canceled.is_empty() {
        stub.receive().await;
    }
    assert_eq!(stub.canceled, [attempts[1]]);
}

async fn a_healthy_client_takes_over_from_an_ejected_one(route: Route<'_>, healthy: Route<'_>) {
    const EJECTIONS: &str = r#"groupcache_getter_ejections_total{group="users"}"#;
    let node = &route.cluster.nodes[route.node];
    let ejections = metric(node, EJECTIONS).await;
    let key = route.key(&format!("ejected-{}", healthy.node));
    let mut sick = route.stub().await;
    for _ in 0..3 {
        let call = sick.get_or_load(&key);
        let attempt = sick.attempt().await;
        sick.send(result(attempt, Outcome::Failure(GetterFailure::default())));
        sick.failure(call).await;
    }
    let hung = sick.get_or_load(&key);
    sick.attempt().await;
    assert_eq!(text(&healthy.stub().await.fill(&key, loaded(0, "value")).await), "value");
    assert_eq!(sick.value(hung).await, "value");
    assert_eq!(metric(node, EJECTIONS).await, ejections + 1);
}

async fn a_nested_call_passes_the_relays_that_wait_for_it(route: Route<'_>) {
    let mut stub = route.stub().await;
    for index in 0..1_100 {
        stub.get_or_load(&route.key(&format!("page-{index}")));
    }
    for _ in 0..600 {
        stub.attempt().await;
    }
    let mut nested = route.stub().await;
    nested.depth = 1;
    assert_eq!(text(&nested.fill(&route.key("user"), loaded(0, "user")).await), "user");
}

#[tokio::test]
async fn a_group_that_cancels_abandoned_loads_stops_their_getters() {
    let cluster = Cluster::start(1, configuration(&json!({ "abandonedLoads": "Cancel" }))).await;
    let mut stub = Stub::open(&cluster.nodes[0]).await;
    stub.finishes_getter = true;
    let call = stub.get_or_load("key");
    let attempt = stub.attempt().await;
    stub.cancel(call);
    stub.flush().await;
    assert_eq!(stub.canceled, [attempt]);
}

/// Each batch is 1/16 of the memory limit.
#[tokio::test]
async fn announced_values_wait_for_memory() {
    const KEYS: usize = 20;
    let large = "v".repeat(200 << 10);
    let cluster = Cluster::start_with(2, configuration(&json!({})), with_memory(64 << 20)).await;
    for node in [0, 1] {
        let route = Route { cluster: &cluster, node };
        let keys: Vec<_> = (0..KEYS).map(|index| route.key(&format!("large-{index}"))).collect();
        let mut stub = route.stub().await;
        stub.call(
            Wanted::Keys(Keys { keys: keys.iter().cloned().map(Bytes::from).collect(), packed: false }),
            true,
        );
        let load = stub.load().await;
        assert!((1..large.len()).contains(&(load.announce_above_bytes as usize)));
        for attempt in load.attempts {
            stub.send(result(attempt.id, Outcome::AnnouncedBytes(large.len() as u64)));
        }
        stub.flush().await;
        assert!(stub.ready.len() <= 3, "a client that sends nothing holds the memory of {:?}", stub.ready);
        for index in 0..KEYS {
            while stub.ready.len() <= index {
                stub.receive().await;
            }
            stub.send(loaded(stub.ready[index], large.clone()));
        }
        stub.flush().await;
        for key in &keys {
            assert!(value(&cluster.nodes[0], key).await == large);
        }

        let call = stub.get_or_load(&route.key("huge"));
        let attempt = stub.attempt().await;
        stub.send(result(attempt, Outcome::AnnouncedBytes(u64::MAX)));
        assert!(stub.failure(call).await.message.contains("more than 8388608"));
        assert_eq!(stub.canceled, [attempt]);
    }
}

#[tokio::test]
async fn a_load_timeout_above_the_usual_limit_of_calls_holds() {
    let cluster =
        virtual_time::start_cluster(2, configuration(&json!({ "loadTimeoutMilliseconds": 60_000 }))).await;
    let mut running = Vec::new();
    for node in 0..2 {
        let route = Route { cluster: &cluster, node };
        let mut stub = route.stub().await;
        let call = stub.get_or_load(&route.key("slow"));
        running.push((call, stub.attempt().await, stub));
    }
    virtual_time::fast_forward(MAX_DEADLINE.mul_f64(1.05)).await;
    for (call, attempt, mut stub) in running {
        stub.send(loaded(attempt, "value"));
        assert_eq!(stub.value(call).await, "value");
    }
}
