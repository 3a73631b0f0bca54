//! An HTTP caller that has sent a header on which the source's response varies gets an error that names it.

use axum::Router;
use groupcache_node::node::Node;
use groupcache_node::start::config::Config;
use groupcache_proto::cluster::{Access, Configuration};
use http::{StatusCode, Uri};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::support::{Cluster, configuration, http};
use crate::tokens::READER;

/// A configuration whose source varies its responses. Keys that begin with `large` and `absent` are just that.
async fn with_source(sharing: Value) -> Configuration {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/{{key}}", listener.local_addr().unwrap());
    let answer = async |uri: Uri| {
        let status = if uri.path().starts_with("/absent") { StatusCode::NOT_FOUND } else { StatusCode::OK };
        let bytes = if uri.path().starts_with("/large") { 20_000 } else { 2 };
        let vary = ("vary", "Accept, Accept-Encoding, Accept-Language, Authorization, X-Tenant");
        (status, [vary, ("content-type", "application/json")], "1".repeat(bytes))
    };
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(answer)).await });
    let credentials = json!({"headers": [{"name": "x-tenant", "value": "shop"}]});
    configuration(json!({"http": {"url": url, "sharing": sharing}, "credentials": credentials}))
}

/// The status of a GET on a connection that stays open, which takes the path without hyper.
async fn plain_status(node: &Node, key: &str, header: &str) -> String {
    let mut stream = TcpStream::connect(node.data).await.unwrap();
    let request = format!("GET /v1/groups/users/keys/{key} HTTP/1.1\r\nhost: x\r\n{header}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut start = [0; 12];
    stream.read_exact(&mut start).await.unwrap();
    String::from_utf8_lossy(&start[9..]).into_owned()
}

async fn get(node: &Node, key: &str, header: &str) -> String {
    http(node.data, "GET", &format!("/v1/groups/users/keys/{key}"), &format!("{header}\r\n")).await
}

#[tokio::test]
async fn hits_and_misses_are_refused_only_for_a_header_that_matters() {
    let cluster = Cluster::start(2, with_source(Value::Null).await).await;
    for (kind, served) in [("small", "200"), ("large", "200"), ("absent", "404")] {
        for (at, node) in cluster.nodes.iter().enumerate() {
            // The first request for each key is a miss.
            let keys = ["plain", "hyper"].map(|path| cluster.key_of(0, &format!("{kind}-{at}-{path}")));
            for header in ["Accept-Language: de", "X-Tenant: other", "Authorization: Bearer someone"] {
                assert_eq!(plain_status(node, &keys[0], header).await, "400", "{kind}: {header}");
                let response = get(node, &keys[1], header).await;
                let name = header.split_once(':').unwrap().0.to_lowercase();
                assert!(response.starts_with("HTTP/1.1 400 ") && response.contains(&name), "{response}");
                assert!(response.contains("http.sharing"), "{response}");
            }
            for header in ["Accept: application/json", "Accept-Language: *", "X-Tenant: shop", "Cookie: a=1"]
            {
                assert_eq!(plain_status(node, &keys[0], header).await, served, "{kind}: {header}");
                assert_eq!(&get(node, &keys[1], header).await[9..12], served, "{kind}: {header}");
            }
        }
    }
}

#[tokio::test]
async fn the_token_of_the_cache_changes_nothing_but_other_credentials_do() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("reader"), READER).unwrap();
    let mut configuration = with_source(Value::Null).await;
    configuration.access = Some(Access { open: true, tokens: Vec::new() });
    let with_tokens = |config| Config { token_dir: Some(folder.path().to_owned()), ..config };
    let cluster = Cluster::start_with(1, configuration, with_tokens).await;
    for (token, status) in [(READER, "200"), ("user-0123456789abcdef", "400"), (READER, "200")] {
        let header = format!("Authorization: Bearer {token}");
        assert_eq!(plain_status(&cluster.nodes[0], "small", &header).await, status, "{token}");
    }
}

#[tokio::test]
async fn a_loader_that_always_shares_ignores_vary() {
    let cluster = Cluster::start(1, with_source(json!("Always")).await).await;
    for _ in 0..2 {
        assert_eq!(plain_status(&cluster.nodes[0], "small", "Accept-Language: de").await, "200");
    }
}
