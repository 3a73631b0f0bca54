//! Gets that may not call the loader.

use groupcache_client::client::Client;
use groupcache_proto::cache::get_response::Outcome;
use groupcache_proto::cache::stream_request::Call;
use groupcache_proto::cache::stream_response::Answer;
use groupcache_proto::cache::{GetRequest, NotCached, StreamRequest};
use tokio::time::{Duration, sleep};
use tonic::Code;

use crate::content_types::header;
use crate::edit_settings::EditSettings;
use crate::support::{Cluster, Source, client, get, http, send_raw, text, users};

const ONLY_IF_CACHED: &str = "cache-control: max-age=60, Only-If-Cached\r\n";

#[tokio::test]
async fn every_node_and_protocol_looks_at_the_owner_without_loading() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, users(source.address)).await;
    let key = cluster.key_of(0, "k");
    let path = format!("/v1/groups/users/keys/{key}");
    let look = GetRequest { only_if_cached: true, ..get(key.clone()) };
    let builder = Client::builder().deadline(Duration::from_secs(25));
    let rust = builder.connect(&cluster.nodes[1].data.to_string()).await.unwrap();
    let not_cached = Some(Outcome::NotCached(NotCached {}));
    for node in &cluster.nodes {
        let response = http(node.data, "GET", &path, ONLY_IF_CACHED).await;
        assert!(response.starts_with("HTTP/1.1 504 ") && response.contains("/not-cached"), "{response}");
        assert!(http(node.data, "HEAD", &path, ONLY_IF_CACHED).await.starts_with("HTTP/1.1 504 "));
        let mut grpc = client(node).await;
        assert_eq!(grpc.get(look.clone()).await.unwrap().into_inner().outcome, not_cached);
        let calls =
            tokio_stream::once(StreamRequest { id: 1, deadline_ms: 0, call: Some(Call::Get(look.clone())) });
        let answer = grpc.stream(calls).await.unwrap().into_inner().message().await.unwrap().unwrap().answer;
        assert!(matches!(&answer, Some(Answer::Get(got)) if got.outcome == not_cached), "{answer:?}");
        let both = GetRequest { fill_token_wanted: true, ..look.clone() };
        assert_eq!(grpc.get(both).await.unwrap_err().code(), Code::InvalidArgument);
    }
    assert_eq!(rust.lookup_if_cached("users", key.clone()).await, Ok(None));
    assert_eq!(source.loads_of(&key), 0);

    let loaded = http(cluster.nodes[1].data, "GET", &path, "").await;
    assert_eq!(header(&loaded, "cache-status"), Some("groupcache; fwd=miss"));
    for node in &cluster.nodes {
        let response = http(node.data, "GET", &path, ONLY_IF_CACHED).await;
        assert!(
            response.ends_with(&key) && header(&response, "cache-status") == Some("groupcache; hit"),
            "{response}"
        );
        assert_eq!(text(client(node).await.get(look.clone()).await.unwrap().get_ref()), key);
    }
    let found = rust.lookup_if_cached("users", key.clone()).await.unwrap().unwrap();
    assert_eq!((found.bytes.as_deref(), source.loads_of(&key)), (Some(key.as_bytes()), 1));

    http(cluster.nodes[0].data, "GET", "/v1/groups/users/keys/none", "").await;
    let missing = http(cluster.nodes[0].data, "GET", "/v1/groups/users/keys/none", ONLY_IF_CACHED).await;
    assert!(missing.starts_with("HTTP/1.1 404 "), "{missing}");
}

/// Catches: a fast path that serves the stale value, and so starts its refresh.
#[tokio::test]
async fn an_expired_value_is_neither_served_nor_refreshed() {
    let source = Source::start().await;
    let mut configuration = users(source.address);
    configuration.set_group("ttlSeconds", 0.2);
    configuration.set_group("negativeTtlSeconds", ());
    configuration.set_group("staleWhileRevalidateSeconds", 600);
    let cluster = Cluster::start(1, configuration).await;
    let node = &cluster.nodes[0];
    let path = "/v1/groups/users/keys/k";
    http(node.data, "GET", path, "").await;
    while !http(node.data, "GET", path, ONLY_IF_CACHED).await.starts_with("HTTP/1.1 504 ") {
        assert_eq!(source.loads_of("k"), 1);
        sleep(Duration::from_millis(20)).await;
    }
    let plain =
        format!("GET {path} HTTP/1.1\r\n{ONLY_IF_CACHED}\r\nGET / HTTP/1.1\r\nconnection: close\r\n\r\n");
    assert!(send_raw(node.data, plain.as_bytes()).await.starts_with(b"HTTP/1.1 504 "));
    let look = client(node).await.get(GetRequest { only_if_cached: true, ..get("k") }).await.unwrap();
    assert_eq!(
        (look.into_inner().outcome, source.loads_of("k")),
        (Some(Outcome::NotCached(NotCached {})), 1)
    );
}
