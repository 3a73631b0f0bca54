//! Stale values in responses to applications and to other nodes.

use groupcache_proto::cache::Source as AnswerSource;

use crate::edit_settings::EditSettings;
use crate::support::{Cluster, Source, client, get, http, text, users};

/// Starts nodes with a group whose values are stale after 1 ms, and may be returned for another minute.
async fn start_with_stale_values(nodes: usize, source: &Source) -> Cluster {
    let mut configuration = users(source.address);
    configuration.set_group("ttlSeconds", 0.001);
    configuration.set_group("staleWhileRevalidateSeconds", 60);
    Cluster::start(nodes, configuration).await
}

/// The first stale answer starts a refresh. The source does not answer it, so that the value stays stale.
#[tokio::test]
async fn stale_answers_are_marked_over_grpc_over_http_and_between_nodes() {
    let source = Source::start().await;
    let cluster = start_with_stale_values(2, &source).await;
    source.release_slow_loads(1);
    for node in &cluster.nodes {
        let mut client = client(node).await;
        let mut answer = client.get(get("slow")).await.unwrap().into_inner();
        while answer.source() != AnswerSource::Stale {
            assert_eq!(source.loads_of("slow"), 1);
            answer = client.get(get("slow")).await.unwrap().into_inner();
        }
        assert_eq!((text(&answer).as_str(), answer.ttl_remaining_ms), ("slow", Some(0)));
        let response = http(node.data, "GET", "/v1/groups/users/keys/slow", "").await.to_lowercase();
        assert!(response.starts_with("http/1.1 200 "), "{response}");
        assert!(response.contains("cache-status: groupcache; hit; ttl=-1\r\n"), "{response}");
    }
    source.wait_for_slow_loads(2).await;
    assert_eq!(source.loads_of("slow"), 2, "only the owner refreshes, and only once");
}
