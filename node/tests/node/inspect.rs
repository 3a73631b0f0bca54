//! Node status and key introspection, and which callers may see them.

use groupcache_control::configuration::to_wire;
use groupcache_proto::cluster::Configuration;
use groupcache_proto::inspect::inspect_service_client::InspectServiceClient;
use groupcache_proto::inspect::sizing_service_client::SizingServiceClient;
use groupcache_proto::inspect::{
    ExplainRequest, GroupPrediction, HotKeysRequest, PredictRequest, StatusRequest,
};
use groupcache_proto::inspection::hit_ratios;
use serde_json::{Value, json};
use tonic::Code;

use crate::support::{Cluster, Source, channel, client, config, get, http, users, value};
use crate::tokens::{OTHER, READER, authorized, start_with_tokens};

#[tokio::test]
async fn a_node_reports_its_ring_its_hot_keys_and_why_a_key_is_not_cached() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let node = &cluster.nodes[0];
    for number in 0..100 {
        value(node, &format!("rare-{number}")).await;
        value(node, "popular").await;
    }
    for _ in 0..3 {
        client(node).await.get(get("fail-secret")).await.unwrap_err();
    }
    let mut inspect = InspectServiceClient::new(channel(node.data).await);
    let status = inspect.status(StatusRequest {}).await.unwrap().into_inner();
    assert_eq!((&*status.node, &*status.version, &*status.members[0].state), ("a", "1.1", "Active"));
    assert_eq!(
        format!("{}:{}", status.members[0].data_host, status.members[0].data_port),
        node.data.to_string()
    );
    assert_eq!(status.voters, ["a"]);
    assert_eq!(status.machine, "", "a loopback address names no machine");
    let group = &status.groups[0];
    let loader = status.groups[0].loader.as_ref().unwrap();
    assert_eq!((group.gets, group.load_failures, group.hits + group.loads), (203, 3, 203));
    assert!(loader.failure.as_ref().unwrap().contains("the disk is gone") && !loader.recent_loads.is_empty());

    let keys =
        inspect.hot_keys(HotKeysRequest { group: "old/users".into() }).await.unwrap().into_inner().keys;
    let most_asked = keys.iter().max_by(|a, b| a.gets.total_cmp(&b.gets)).unwrap();
    assert_eq!(
        (&most_asked.key[..], &*most_asked.owner, most_asked.value_bytes),
        (&b"popular"[..], "a", Some(7))
    );
    assert_eq!(keys.iter().max_by(|a, b| a.loads.total_cmp(&b.loads)).unwrap().key, "fail-secret");

    let explain = |key: &'static str| ExplainRequest { group: "users".into(), key: key.into() };
    let failed = inspect.explain(explain("fail-secret")).await.unwrap().into_inner();
    assert_eq!(failed.not_cached.unwrap().code, "load_failed");
    assert!(failed.last_load.unwrap().failure.unwrap().contains("the disk is gone"));
    assert_eq!(inspect.explain(explain("")).await.unwrap_err().code(), Code::InvalidArgument);
    assert!(!http(node.admin, "GET", "/metrics", "").await.contains("secret"));
}

#[tokio::test]
async fn a_caller_sees_only_the_groups_that_its_token_may_read() {
    let source = Source::start().await;
    let (cluster, _folder) = start_with_tokens(&source).await;
    let node = &cluster.nodes[0];
    for group in ["users", "orders"] {
        let request = groupcache_proto::cache::GetRequest { group: group.into(), ..get("k") };
        client(node).await.get(authorized(OTHER, request)).await.unwrap();
    }
    let mut inspect = InspectServiceClient::new(channel(node.data).await);
    for (token, readable) in [(READER, &["users"][..]), (OTHER, &["orders", "users"])] {
        let status = inspect.status(authorized(token, StatusRequest {})).await.unwrap().into_inner();
        assert_eq!(status.groups.iter().map(|group| &*group.name).collect::<Vec<_>>(), readable);
        let hot = inspect.hot_keys(authorized(token, HotKeysRequest::default())).await.unwrap().into_inner();
        let mut groups: Vec<_> = hot.keys.iter().map(|key| &*key.group).collect();
        groups.sort_unstable();
        assert_eq!(groups, readable);
    }
    assert_eq!(inspect.status(StatusRequest {}).await.unwrap_err().code(), Code::Unauthenticated);
    for (token, code) in [("", Code::Unauthenticated), (READER, Code::PermissionDenied)] {
        let hot = inspect.hot_keys(authorized(token, HotKeysRequest { group: "orders".into() })).await;
        let explained = inspect
            .explain(authorized(token, ExplainRequest { group: "orders".into(), key: "k".into() }))
            .await;
        assert_eq!([hot.unwrap_err().code(), explained.unwrap_err().code()], [code; 2]);
    }
}

#[tokio::test]
async fn the_admin_port_shows_keys_only_for_a_token_that_may_read_them() {
    let source = Source::start().await;
    let (with_tokens, _folder) = start_with_tokens(&source).await;
    let open = Cluster::start(1, users(source.address)).await;
    let node = &with_tokens.nodes[0];
    let open = &open.nodes[0];
    for (node, group) in [(node, "users"), (node, "orders"), (open, "users")] {
        let request = groupcache_proto::cache::GetRequest {
            group: group.into(),
            ..get(format!("fail-key-of-{group}"))
        };
        client(node).await.get(authorized(OTHER, request)).await.unwrap_err();
    }
    for (node, token, shown) in [
        (node, "", [false; 3]),
        (node, "a-token-that-is-not-known", [false; 3]),
        (open, OTHER, [false; 3]),
        (node, READER, [true, true, false]),
        (node, OTHER, [true; 3]),
    ] {
        let header =
            if token.is_empty() { String::new() } else { format!("authorization: Bearer {token}\r\n") };
        let state = http(node.admin, "GET", "/debug/state", &header).await;
        assert!(state.contains(r#""fails":true"#), "{state}");
        assert_eq!(
            ["the disk is gone", "key-of-users", "key-of-orders"].map(|text| state.contains(text)),
            shown,
            "{state}"
        );
    }
}

#[tokio::test]
async fn a_group_without_a_budget_gets_the_rest_of_the_memory_and_reports_its_curve() {
    let source = Source::start().await;
    let settings = json!({
        "groups": [{"name": "users"}, {"name": "sessions", "loader": "None", "maxBytes": "1.5Mi"}],
        "loaders": [{"name": "source", "grpc": {"target": source.address.to_string()}}],
    });
    let cluster = Cluster::start(1, to_wire(&serde_json::from_value(settings).unwrap())).await;
    let node = &cluster.nodes[0];
    for _ in 0..4 {
        value(node, "popular").await;
    }
    let predicted = SizingServiceClient::new(channel(node.data).await).predict(PredictRequest {}).await;
    let [users] = &predicted.unwrap().into_inner().groups[..] else { panic!("only one group has a loader") };
    assert!(users.is_pooled && users.gets > users.loads[0]);
    assert_eq!(users.max_bytes, config("a").member.memory.groups - (3 << 19));
    let metrics = http(node.admin, "GET", "/metrics", "").await;
    assert!(metrics.contains("groupcache_predicted_gets_total{group=\"users\"} 4\n"));
    assert!(metrics.contains("groupcache_predicted_loads_total{group=\"users\",memory=\"4x\"} 1\n"));
    assert!(metrics.contains(r#"groupcache_predicted_hit_ratio{group="users",memory="0.5x"} 0.7"#));
}

pub(crate) async fn start_three_nodes(settings: Value) -> Cluster {
    let configuration = to_wire(&serde_json::from_value(settings).unwrap());
    Cluster::start(3, Configuration { staleness_bound_ms: 2_000, ..configuration }).await
}

/// The Gets and the hit ratio of the only group, summed over the nodes as by `groupcachectl sizing`.
pub(crate) async fn gets_and_hit_ratio(cluster: &Cluster) -> (f64, f64) {
    let mut sum = GroupPrediction { loads: vec![0.0; 4], ..GroupPrediction::default() };
    for node in &cluster.nodes {
        let predicted = SizingServiceClient::new(channel(node.data).await).predict(PredictRequest {}).await;
        let group = predicted.unwrap().into_inner().groups.remove(0);
        sum.gets += group.gets;
        sum.loads[1] += group.loads[1];
    }
    (sum.gets, hit_ratios(&sum).unwrap()[1])
}

/// Catches: a failed Get that counts at two nodes, and one that counts as a hit because the open breaker made no load.
#[tokio::test]
async fn gets_that_fail_are_no_hits() {
    let source = Source::start().await;
    let cluster = start_three_nodes(json!({
        "groups": [{"name": "users"}],
        "loaders": [{"name": "source", "grpc": {"target": source.address.to_string()}}],
    }))
    .await;
    let node = &cluster.nodes[0];
    value(node, "popular").await;
    for number in 0..99 {
        client(node).await.get(get(format!("fail-{number}"))).await.unwrap_err();
    }
    // Totals never fall, so a fetch that was in flight at a periodic prediction can count as one more Get.
    let (_, ratio) = gets_and_hit_ratio(&cluster).await;
    assert!(ratio < 0.02, "{ratio}");

    for _ in 0..100 {
        value(node, "popular").await;
    }
    // The sums decay, by 5% in 20 s.
    let (gets, ratio) = gets_and_hit_ratio(&cluster).await;
    assert!((180.0..=201.0).contains(&gets) && (ratio - 0.5).abs() < 0.03, "{gets} {ratio}");
}

#[tokio::test]
async fn a_key_that_only_a_getter_can_load_is_a_miss_that_names_its_cause() {
    let cluster = start_three_nodes(json!({"groups": [{"name": "users", "loader": "Caller"}]})).await;
    let mut codes = Vec::new();
    for node in &cluster.nodes {
        let response = http(node.data, "GET", "/v1/groups/users/keys/ada", "").await;
        assert!(response.starts_with("HTTP/1.1 404 ") && response.contains("no-such-key"), "{response}");
        assert!(response.contains("the group has loader: Caller"), "{response}");

        let request = ExplainRequest { group: "users".into(), key: "ada".into() };
        let explained = InspectServiceClient::new(channel(node.data).await).explain(request).await;
        codes.push(explained.unwrap().into_inner().not_cached.unwrap().code);
    }
    codes.sort();
    assert_eq!(codes, ["no_getter", "not_owner", "not_owner"]);
    let (gets, ratio) = gets_and_hit_ratio(&cluster).await;
    let misses = gets * (1.0 - ratio);
    assert!((2.5..3.01).contains(&misses), "each of the three Gets is a miss: {gets} {ratio}");
}
