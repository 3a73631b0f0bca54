//! Which edits of a loader keep the cached values.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use groupcache_control::configuration::to_wire;
use groupcache_proto::cluster::Configuration;
use groupcache_ring::Version;
use http::Uri;
use serde_json::json;
use tokio::net::TcpListener;

use crate::support::{Cluster, apply, http_put, snapshot, value};

/// A source that answers with its name and the request's target.
async fn start_source(name: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let answer = move |uri: Uri| async move { format!("{name} {uri}") };
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(answer)).await });
    address
}

fn with_loader(source: SocketAddr, target: &str, timeout: Duration) -> Configuration {
    let url = format!("http://{source}{target}");
    let loader =
        json!({"name": "api", "http": {"url": url}, "timeoutMilliseconds": timeout.as_secs() * 1000});
    let settings = json!({"groups": [{"name": "users", "maxBytes": "16Mi"}], "loaders": [loader]});
    to_wire(&serde_json::from_value(settings).unwrap())
}

#[tokio::test]
async fn values_outlast_a_new_timeout_but_not_a_new_address_path_or_query() {
    let first = start_source("first").await;
    let second = start_source("second").await;
    let timeout = Duration::from_secs(20);
    let cluster = Cluster::start(2, with_loader(first, "/v1/{key}", timeout)).await;
    let key = cluster.key_of(1, "k");
    assert_eq!(value(&cluster.nodes[0], &key).await, format!("first /v1/{key}"));
    let stored =
        http_put(cluster.nodes[0].data, &format!("/v1/groups/users/keys/{key}"), "", b"cached").await;
    assert!(stored.starts_with("HTTP/1.1 20"), "{stored}");
    for (sequence, source, target, expected) in [
        (2, first, "/v1/{key}", "cached".to_owned()),
        (3, second, "/v1/{key}", format!("second /v1/{key}")),
        (4, second, "/v2/{key}", format!("second /v2/{key}")),
        (5, second, "/v2/{key}?full", format!("second /v2/{key}?full")),
    ] {
        let edited =
            snapshot(Version::new(1, sequence), cluster.members(), with_loader(source, target, timeout * 2));
        for node in &cluster.nodes {
            assert_eq!(apply(node, edited.clone()).await.faults, Vec::<String>::new());
        }
        cluster.wait_until_serving().await;
        for node in &cluster.nodes {
            assert_eq!(value(node, &key).await, expected);
        }
    }
}
