//! Tags from loaders and Sets, and removal by tag and prefix, at every port for clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use groupcache_client::client::{Client, SetOptions};
use groupcache_control::configuration::to_wire;
use groupcache_proto::cache::{RemoveMatchingRequest, SetRequest};
use groupcache_proto::inspect::inspect_service_client::InspectServiceClient;
use groupcache_proto::inspect::{ExplainRequest, StatusRequest};
use groupcache_ring::Version;
use http::{StatusCode, Uri};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tonic::Code;

use crate::redis_commands::start_key_value;
use crate::support::{
    Cluster, Source, apply, channel, client, http, http_put, set, snapshot, users, value, with_http_loader,
};
use crate::tokens::{READER, WRITER, authorized, start_with_tokens};

/// Three nodes, and a source whose values count its responses.
async fn start_shop() -> Cluster {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/{{key}}", listener.local_addr().unwrap());
    let responses = Arc::new(AtomicU64::new(0));
    let answer = move |uri: Uri| async move {
        let (status, header) = match uri.path() {
            "/tea" => (StatusCode::OK, ("surrogate-key", "product:tea")),
            "/list" => (StatusCode::OK, ("cache-tag", "product:tea, product:a/b c")),
            "/gone" => (StatusCode::NOT_FOUND, ("surrogate-key", "catalog product:tea")),
            _ => (StatusCode::OK, ("content-type", "text/plain")),
        };
        (status, [header], responses.fetch_add(1, Ordering::Relaxed).to_string())
    };
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(answer)).await });
    Cluster::start(3, with_http_loader(&url)).await
}

fn by_tag(group: &str, tag: &str) -> RemoveMatchingRequest {
    RemoveMatchingRequest { group: group.into(), tags: vec![tag.into()], prefixes: Vec::new() }
}

#[tokio::test]
async fn the_tags_of_an_http_source_and_of_a_put_are_removed_over_http() {
    const KEYS: [&str; 5] = ["tea", "list", "gone", "about", "put"];
    let cluster = start_shop().await;
    let data = cluster.nodes[0].data;
    for (path, headers, removed) in [
        ("tags/product:tea", "", &["tea", "list", "gone"][..]),
        ("tags/product:a%2Fb%20c", "", &["list"]),
        ("tags", "surrogate-key: catalog manual\r\n", &["gone", "put"]),
        ("prefixes/a", "", &["about"]),
        ("prefixes/a", "cache-tag: manual\r\n", &["about", "put"]),
    ] {
        for node in cluster.nodes.iter().cycle().take(9) {
            for key in KEYS {
                http(node.data, "GET", &format!("/v1/groups/users/keys/{key}"), "").await;
            }
        }
        let put = http_put(data, "/v1/groups/users/keys/put", "cache-tag: manual\r\n", b"v").await;
        assert!(put.starts_with("HTTP/1.1 204 "), "{put}");
        let response = http(data, "DELETE", &format!("/v1/groups/users/{path}"), headers).await;
        assert!(response.starts_with("HTTP/1.1 204 "), "{response}");
        for (node, key) in cluster.nodes.iter().flat_map(|node| KEYS.map(|key| (node, key))) {
            let path = format!("/v1/groups/users/keys/{key}");
            let response = http(node.data, "GET", &path, "cache-control: only-if-cached\r\n").await;
            assert_eq!(response.starts_with("HTTP/1.1 504 "), removed.contains(&key), "{key}: {response}");
        }
    }
    for (method, path, status) in [
        ("DELETE", "tags/", 400),
        ("DELETE", "tags", 400),
        ("DELETE", "tags/%FF", 400),
        ("DELETE", "prefixes/", 400),
        ("DELETE", "prefixes", 400),
        ("GET", "tags/tea", 405),
        ("GET", "prefixes/tea", 405),
    ] {
        let response = http(data, method, &format!("/v1/groups/users/{path}"), "").await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{path}: {response}");
    }
}

#[tokio::test]
async fn the_rust_client_removes_tags_from_nodes_its_near_cache_and_tracking_clients() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, users(source.address)).await;
    let key = cluster.key_of(1, "k#tag=a#tag=b");
    let owner = &cluster.nodes[1];
    let builder =
        Client::builder().deadline(Duration::from_secs(25)).near_cache(1 << 20, Duration::from_secs(60));
    let rust = builder.connect(&cluster.nodes[0].data.to_string()).await.unwrap();
    let read = async || rust.lookup("users", key.clone()).await.unwrap().bytes.clone().unwrap();
    source.put(&key, "old");
    assert_eq!(read().await, "old");
    let request = ExplainRequest { group: "users".into(), key: key.clone().into() };
    let explained = InspectServiceClient::new(channel(owner.data).await).explain(request).await.unwrap();
    assert_eq!(explained.into_inner().tags[0], "a");
    let mut redis = crate::redis::Client::connect_tracking(&cluster, 1).await;
    redis.call(&format!("GET users:{key}"), "$3\r\nold\r\n").await;

    source.put(&key, "new");
    rust.remove_tags("users", ["a"]).await.unwrap();
    redis.expect(">2\r\n$10\r\ninvalidate\r\n_\r\n").await;
    assert_eq!(read().await, "new");
    source.put(&key, "newer");
    rust.remove_prefix("users", "k#").await.unwrap();
    assert_eq!(read().await, "newer");
    rust.set_tagged("users", key.clone(), "set", "", vec!["c".into()], SetOptions::default()).await.unwrap();
    rust.remove_tags("users", ["c"]).await.unwrap();
    assert_eq!(value(owner, &key).await, "newer");
}

#[tokio::test]
async fn removal_by_tag_needs_the_right_to_remove() {
    let source = Source::start().await;
    let (cluster, _tokens) = start_with_tokens(&source).await;
    let mut client = client(&cluster.nodes[0]).await;
    let refused = client.remove_matching(authorized(READER, by_tag("users", "a"))).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    client.remove_matching(authorized(WRITER, by_tag("users", "a"))).await.unwrap();
    let too_long = SetRequest { tags: vec!["a".repeat(256)], ..set("k", "v") };
    assert_eq!(client.set(authorized(WRITER, too_long)).await.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn a_key_value_group_refuses_tags() {
    let cluster = start_key_value(1).await;
    let mut client = client(&cluster.nodes[0]).await;
    let tagged = SetRequest { group: "sessions".into(), tags: vec!["a".into()], ..set("k", "v") };
    let removal = client.remove_matching(by_tag("sessions", "a")).await.unwrap_err();
    for refused in [removal, client.set(tagged).await.unwrap_err()] {
        assert_eq!(refused.code(), Code::InvalidArgument);
        assert!(refused.message().contains("sessions is a key-value group"), "{refused}");
    }
}

/// Catches also: values that were cached without their tags, and that outlast the new setting.
#[tokio::test]
async fn an_ignored_tag_header_is_reported_until_the_settings_name_it() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/{{+key}}", listener.local_addr().unwrap());
    let answer = async || ([("x-magento-tags", "store,cat_p_1")], "page");
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(answer)).await });
    let with_headers = |names: Value| {
        let loader =
            json!({"name": "shop", "http": {"url": url, "tagHeaders": names}, "timeoutMilliseconds": 20_000});
        let settings = json!({"groups": [{"name": "users", "maxBytes": "16Mi"}], "loaders": [loader]});
        to_wire(&serde_json::from_value(settings).unwrap())
    };
    let cluster = Cluster::start(1, with_headers(Value::Null)).await;
    let node = &cluster.nodes[0];
    let is_hit =
        async || http(node.data, "GET", "/v1/groups/users/keys/tea", "").await.contains("groupcache; hit");
    let findings = async || {
        let status = InspectServiceClient::new(channel(node.data).await).status(StatusRequest {}).await;
        status.unwrap().into_inner().groups.remove(0).loader.unwrap().findings.concat()
    };
    let name_headers = async |sequence, names| {
        apply(node, snapshot(Version::new(1, sequence), cluster.members(), with_headers(names)))
            .await
            .faults
            .concat()
    };
    assert!(!is_hit().await && is_hit().await);
    assert!(findings().await.contains("x-magento-tags"));

    assert!(name_headers(2, json!(["X-Magento-Tags:"])).await.contains("tagHeaders must"));
    assert_eq!(name_headers(3, json!(["X-Magento-Tags"])).await, "");
    // The flush of the cluster runs in the background, and may drop the first of these.
    assert!(!is_hit().await && (is_hit().await || is_hit().await));
    client(node).await.remove_matching(by_tag("users", "cat_p_1")).await.unwrap();
    assert!(!is_hit().await);
    assert_eq!(findings().await, "");
}
