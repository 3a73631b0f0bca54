//! Which calls count as reads of the application, at the owner of their key and through other nodes.

use std::time::Duration;

use groupcache_client::client::{Client, Loaded};
use groupcache_proto::cache::GetRequest;
use groupcache_proto::inspect::StatusRequest;
use groupcache_proto::inspect::inspect_service_client::InspectServiceClient;
use serde_json::json;

use crate::inspect::{gets_and_hit_ratio, start_three_nodes};
use crate::session_stub::{Stub, loaded};
use crate::support::{Cluster, channel, client, get, text};

async fn start() -> Cluster {
    start_three_nodes(json!({"groups": [{"name": "users", "loader": "Caller"}]})).await
}

/// Summed over the nodes, as by `groupcachectl status`.
async fn reads_and_hits(cluster: &Cluster) -> (u64, u64) {
    let mut sum = (0, 0);
    for node in &cluster.nodes {
        let status = InspectServiceClient::new(channel(node.data).await).status(StatusRequest {}).await;
        let group = status.unwrap().into_inner().groups.remove(0);
        sum = (sum.0 + group.gets, sum.1 + group.hits);
    }
    sum
}

/// Catches: an uncounted call that the owner takes for a miss, because it has come through another node.
#[tokio::test]
async fn a_value_that_is_stored_as_a_load_is_no_read() {
    let cluster = start().await;
    let node = &cluster.nodes[0];
    let mut reader = client(node).await;
    let mut writer = Stub::open(node).await;
    writer.uncounted = true;
    for number in 0..30 {
        let key = cluster.key_of(number % 3, &format!("key-{number}"));
        let read = GetRequest { only_if_cached: true, ..get(key.clone()) };
        let check = GetRequest { uncounted: true, ..read.clone() };
        reader.get(read.clone()).await.unwrap();
        reader.get(check.clone()).await.unwrap();
        writer.fill(&key, loaded(0, "value")).await;
        for request in [check, read.clone(), read.clone(), read] {
            assert_eq!(text(reader.get(request).await.unwrap().get_ref()), "value");
        }
    }
    assert_eq!(reads_and_hits(&cluster).await, (120, 90));
    // The sums of the prediction decay, by 5% in 20 s.
    let (gets, ratio) = gets_and_hit_ratio(&cluster).await;
    assert!((105.0..=122.0).contains(&gets) && (ratio - 0.75).abs() < 0.02, "{gets} {ratio}");

    for owner in 0..3 {
        let present = writer.get_or_load(&cluster.key_of(owner, &format!("key-{owner}")));
        assert_eq!(writer.value(present).await, "value");
    }
    assert_eq!(reads_and_hits(&cluster).await, (120, 90));
}

#[tokio::test]
async fn a_near_cache_without_leases_reports_its_hits_with_its_next_miss_and_an_offer_is_no_read() {
    let cluster = start().await;
    let builder = Client::builder().near_cache(1 << 20, Duration::from_secs(60));
    let client = builder.connect(&cluster.nodes[0].data.to_string()).await.unwrap();
    client.offer("users", "late", Loaded::value("value"), &client.begin_view()).await.unwrap();
    let load = async |key: &'static str| {
        client
            .get_or_load("users", key, |_| async { Ok::<_, String>(Loaded::value("value")) })
            .await
            .unwrap();
    };
    for _ in 0..10 {
        load("popular").await;
    }
    load("rare").await;
    assert_eq!(reads_and_hits(&cluster).await, (11, 9));
}
