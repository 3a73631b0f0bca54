//! An HTTP response for one caller reaches one caller: over HTTP, over gRPC and through the Rust client.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use futures::future::join_all;
use groupcache_client::client::Client;
use groupcache_node::node::Node;
use groupcache_proto::inspect::StatusRequest;
use groupcache_proto::inspect::inspect_service_client::InspectServiceClient;
use http::{StatusCode, Uri};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use crate::support::{Cluster, channel, client, configuration, get, http, text};

const CALLERS: usize = 24;
const MAX_IN_FLIGHT: usize = 8;

/// Two nodes, and a source that gives each request a token of its own, with the headers that the key begins with.
async fn start(sharing: Value) -> Cluster {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/{{key}}", listener.local_addr().unwrap());
    let tokens = Arc::new(AtomicUsize::new(0));
    let slots = Arc::new(Semaphore::new(MAX_IN_FLIGHT));
    let answer = async move |uri: Uri| {
        // A load beyond the limit fails its test.
        let _slot = slots.try_acquire().unwrap();
        // Long enough for callers to meet. The assertions hold however many do.
        tokio::time::sleep(Duration::from_millis(20)).await;
        let token = tokens.fetch_add(1, Ordering::Relaxed).to_string();
        let (status, control, other) = match uri.path()[1..].split_once('-').unwrap().0 {
            "private" => (200, "private, max-age=60", ("etag", "\"1\"".to_owned())),
            "unstored" => (200, "no-store", ("etag", "\"1\"".to_owned())),
            "cookie" => (200, "must-revalidate", ("set-cookie", "session=1".to_owned())),
            "balanced" => (200, "max-age=60", ("set-cookie", "backend=1".to_owned())),
            _ => (302, "no-store", ("location", format!("/{token}"))),
        };
        (StatusCode::from_u16(status).unwrap(), [("cache-control", control.to_owned()), other], token)
    };
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(answer)).await });
    let concurrency = json!({"maxInFlightPerNode": MAX_IN_FLIGHT});
    let loader = json!({"http": {"url": url, "sharing": sharing}, "concurrency": concurrency});
    Cluster::start(2, configuration(loader)).await
}

/// The number of different tokens that concurrent callers get.
async fn distinct(read: impl AsyncFn(usize) -> String) -> usize {
    let tokens = join_all((0..CALLERS).map(|caller| read(caller))).await;
    HashSet::<String>::from_iter(tokens).len()
}

async fn body(node: &Node, key: &str) -> String {
    let response = http(node.data, "GET", &format!("/v1/groups/users/keys/{key}"), "").await;
    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
    response.split_once("\r\n\r\n").unwrap().1.to_owned()
}

async fn findings(node: &Node) -> String {
    let status = InspectServiceClient::new(channel(node.data).await).status(StatusRequest {}).await;
    status.unwrap().into_inner().groups.remove(0).loader.unwrap().findings.concat()
}

#[tokio::test]
async fn callers_share_only_what_the_source_allows() {
    let cluster = start(Value::Null).await;
    let node = |caller: usize| &cluster.nodes[caller % 2];
    let cached = cluster.key_of(0, "balanced");
    assert_eq!(distinct(async |caller| body(node(caller), &cached).await).await, 1);
    assert_eq!(findings(node(0)).await, "");
    let clients = [client(node(0)).await, client(node(1)).await];
    for kind in ["cookie", "private", "unstored"] {
        let key = cluster.key_of(0, kind);
        assert_eq!(distinct(async |caller| body(node(caller), &key).await).await, CALLERS, "{kind}");
        let over_grpc = async |caller: usize| {
            let response = clients[caller % 2].clone().get(get(key.clone())).await;
            text(response.unwrap().get_ref())
        };
        assert_eq!(distinct(over_grpc).await, CALLERS, "{kind}");
    }
    let finding = findings(node(0)).await;
    assert!(finding.contains("set-cookie") && finding.contains("http.sharing"), "{finding}");
}

#[tokio::test]
async fn the_rust_client_merges_no_private_value_or_redirect() {
    let cluster = start(json!("ByHeaders")).await;
    let address = cluster.nodes[1].data.to_string();
    let client = Client::builder().deadline(Duration::from_secs(25)).connect(&address).await.unwrap();
    let private = cluster.key_of(0, "private");
    let token = async |_| {
        let lookup = client.lookup("users", private.clone()).await.unwrap();
        assert!(lookup.is_private);
        format!("{:?}", lookup.bytes)
    };
    assert_eq!(distinct(token).await, CALLERS);
    let moved = cluster.key_of(0, "moved");
    let location =
        async |_| client.lookup("users", moved.clone()).await.unwrap_err().location.unwrap().into();
    assert_eq!(distinct(location).await, CALLERS);
    assert_eq!(findings(&cluster.nodes[0]).await, "");
}

#[tokio::test]
async fn one_setting_shares_and_caches_all_values() {
    let cluster = start(json!("Always")).await;
    for kind in ["cookie", "private", "unstored"] {
        let key = cluster.key_of(0, kind);
        let first = body(&cluster.nodes[0], &key).await;
        assert_eq!(body(&cluster.nodes[1], &key).await, first, "{kind}");
    }
    assert_eq!(findings(&cluster.nodes[0]).await, "");
}
