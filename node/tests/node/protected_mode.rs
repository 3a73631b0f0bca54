//! Whom a node without tokens serves, and who may call a cluster port without certificates.

use std::io::Write;
use std::net::SocketAddr;

use clap::Parser;
use groupcache_launcher::node::{Ports, member_flags};
use groupcache_node::node::Node;
use groupcache_node::start::config::Config;
use groupcache_node::start::flags::Args;
use groupcache_proto::cache::Source as Origin;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cluster::DescribeRequest;
use groupcache_ring::{Member, Ring};
use http::{Request, StatusCode};
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::net::TcpStream;
use tonic::transport::Endpoint;

use crate::support::{
    Cluster, Source, client, cluster_client, get, http, metric, send_raw, start, users, value,
};

const KEY: &str = "/v1/groups/users/keys/k";
const CLOSE: &str = "connection: close\r\n";

fn request(method: &str, path: &str, host: &str, headers: &str) -> String {
    format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n")
}

/// Sends a request on the fast path, and then the same one to hyper. Returns both responses.
fn twice(method: &str, path: &str, host: &str, headers: &str) -> String {
    request(method, path, host, headers) + &request(method, path, host, &format!("{headers}{CLOSE}"))
}

async fn send(address: SocketAddr, requests: &str) -> String {
    String::from_utf8(send_raw(address, requests.as_bytes()).await).unwrap()
}

fn statuses(responses: &str) -> Vec<&str> {
    responses.split("HTTP/1.1 ").skip(1).map(|response| &response[..3]).collect()
}

async fn refusals(node: &Node, reason: &str) -> u64 {
    metric(node, &format!("groupcache_protected_mode_refused_total{{reason=\"{reason}\"}}")).await
}

/// One node that has cached the key `k`.
async fn start_with_hit(source: &Source, change: impl Fn(Config) -> Config) -> Node {
    let node = Cluster::start_with(1, users(source.address), change).await.nodes.remove(0);
    value(&node, "k").await;
    node
}

async fn status_over_http2(address: SocketAddr, authority: &str) -> StatusCode {
    let (mut sender, connection) =
        h2::client::handshake(TcpStream::connect(address).await.unwrap()).await.unwrap();
    tokio::spawn(connection);
    let request = Request::get(format!("http://{authority}{KEY}")).body(()).unwrap();
    sender.send_request(request, true).unwrap().0.await.unwrap().status()
}

/// Only Linux has all of 127.0.0.0/8.
#[cfg(target_os = "linux")]
mod other_machine {
    use groupcache_node::start::config::AnonymousClients;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpSocket;
    use tonic::Code;
    use tonic::transport::Channel;
    use tonic_health::pb::HealthCheckRequest;
    use tonic_health::pb::health_client::HealthClient;

    use super::*;
    use crate::support::remove;

    /// The one loopback address that stands for other machines.
    const SIDECAR: [u8; 4] = [127, 0, 0, 6];

    async fn send_from_afar(address: SocketAddr, requests: &str) -> String {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((SIDECAR, 0).into()).unwrap();
        let mut stream = socket.connect(address).await.unwrap();
        stream.write_all(requests.as_bytes()).await.unwrap();
        let mut responses = String::new();
        stream.read_to_string(&mut responses).await.unwrap();
        responses
    }

    async fn channel_from_afar(node: &Node) -> Channel {
        let endpoint = Endpoint::from_shared(format!("http://{}", node.data)).unwrap();
        endpoint.local_address(Some(SIDECAR.into())).connect().await.unwrap()
    }

    fn assert_names_remedies(text: &str) {
        assert!(text.contains("--token-dir") && text.contains("--allow-anonymous"), "{text}");
    }

    #[tokio::test]
    async fn it_is_refused_in_each_protocol() {
        let source = Source::start().await;
        let node = start_with_hit(&source, |config| config).await;
        for (method, path) in [("GET", KEY), ("DELETE", KEY), ("GET", "/_groupcache/users/k")] {
            let responses = send_from_afar(node.data, &twice(method, path, "localhost", "")).await;
            assert_eq!(statuses(&responses), ["403", "403"], "{responses}");
            assert_names_remedies(&responses);
        }
        let channel = channel_from_afar(&node).await;
        let mut grpc = CacheServiceClient::new(channel.clone());
        for refusal in [grpc.get(get("k")).await.unwrap_err(), grpc.remove(remove("k")).await.unwrap_err()] {
            assert_eq!(refusal.code(), Code::PermissionDenied);
            assert_names_remedies(refusal.message());
        }
        let reply = send_from_afar(node.redis.unwrap(), "DEL k\r\nQUIT\r\n").await;
        assert!(reply.starts_with("-DENIED ") && reply.lines().count() == 1, "{reply}");
        assert_names_remedies(&reply);
        HealthClient::new(channel).check(HealthCheckRequest::default()).await.unwrap();

        assert_eq!(refusals(&node, "other_machine").await, 9);
        value(&node, "k").await;
        assert_eq!(source.loads_of("k"), 1, "a refused removal has run");
    }

    #[tokio::test]
    async fn it_is_served_with_the_flag() {
        let source = Source::start().await;
        let open = |config| Config { anonymous_clients: AnonymousClients::All, ..config };
        let node = start_with_hit(&source, open).await;
        let responses = send_from_afar(node.data, &twice("GET", KEY, "cache.example.com", "")).await;
        assert_eq!(statuses(&responses), ["200", "200"], "{responses}");
        CacheServiceClient::new(channel_from_afar(&node).await).get(get("k")).await.unwrap();
        assert_eq!(send_from_afar(node.redis.unwrap(), "GET k\r\nQUIT\r\n").await, "$1\r\nk\r\n+OK\r\n");
    }

    /// As in a container of `compose.yaml`.
    #[tokio::test]
    async fn dev_serves_it_unless_it_names_a_foreign_host() {
        let source = Source::start().await;
        let dev = |config| Config { anonymous_clients: AnonymousClients::AnyMachine, ..config };
        let node = start_with_hit(&source, dev).await;
        for (host, status) in [("localhost:8080", "200"), ("cache:8080", "200"), ("page.example:8080", "403")]
        {
            let responses = send_from_afar(node.data, &twice("GET", KEY, host, "")).await;
            assert_eq!(statuses(&responses), [status, status], "{host}: {responses}");
        }
    }
}

#[tokio::test]
async fn a_foreign_host_is_refused_and_the_names_of_this_machine_are_served() {
    let source = Source::start().await;
    let advertised = |mut config: Config| {
        config.member.advertise = Some("cache.example:8081".to_owned());
        config
    };
    let node = start_with_hit(&source, advertised).await;
    for host in ["localhost:8080", "127.0.0.1:8080", "[::1]:8080", "cache.example:8080"] {
        assert_eq!(statuses(&send(node.data, &twice("GET", KEY, host, "")).await), ["200", "200"], "{host}");
        assert_eq!(status_over_http2(node.data, host).await, 200, "{host}");
    }
    for method in ["GET", "DELETE"] {
        let requests = request("GET", KEY, "localhost", "") + &twice(method, KEY, "page.example:8080", "");
        let responses = send(node.data, &requests).await;
        assert_eq!(statuses(&responses), ["200", "403", "403"], "{responses}");
        assert!(responses.contains("use localhost or an IP address"), "{responses}");
    }
    assert_eq!(status_over_http2(node.data, "page.example").await, 403);
    assert_eq!(refusals(&node, "host_name").await, 5);

    let endpoint = Endpoint::from_shared(format!("http://{}", node.data)).unwrap();
    let channel = endpoint.origin("http://any.example".parse().unwrap()).connect().await.unwrap();
    CacheServiceClient::new(channel).get(get("k")).await.unwrap();
    assert_eq!(source.loads_of("k"), 1, "a refused removal has run");
}

#[tokio::test]
async fn only_pages_of_this_machine_may_write() {
    let source = Source::start().await;
    let node = start_with_hit(&source, |config| config).await;
    for origin in ["https://page.example", "http://192.0.2.1:8080", "null"] {
        let requests = twice("POST", KEY, "localhost:8080", &format!("origin: {origin}\r\n"));
        assert_eq!(statuses(&send(node.data, &requests).await), ["403", "403"], "{origin}");
    }
    assert_eq!(refusals(&node, "web_page").await, 6);
    for origin in ["http://localhost:5173", "http://127.0.0.1:5173", "http://[::1]:5173"] {
        let requests = twice("DELETE", KEY, "localhost:8080", &format!("origin: {origin}\r\n"));
        assert_eq!(statuses(&send(node.data, &requests).await), ["204", "204"], "{origin}");
    }
}

#[tokio::test]
async fn the_status_page_of_dev_shows_no_keys_to_a_foreign_host() {
    let source = Source::start().await;
    let node = start_with_hit(&source, |config| Config { page_shows_keys: true, ..config }).await;
    value(&node, "secret-key").await;
    for (host, shows_keys) in [("localhost:9090", true), ("page.example:9090", false)] {
        let state = send(node.admin, &request("GET", "/debug/state", host, CLOSE)).await;
        assert_eq!(state.contains(r#""locked":null"#), shows_keys, "{host}: {state}");
        assert_eq!(state.contains("secret-key"), shows_keys, "{host}: {state}");
    }
}

#[tokio::test]
async fn a_cluster_port_without_tls_refuses_the_http_of_browsers() {
    let source = Source::start().await;
    let node = start_with_hit(&source, |config| config).await;
    let path = "/groupcache.cluster.v1.ClusterService/Describe";
    let response = http(node.cluster, "POST", path, "content-type: application/grpc\r\n").await;
    assert!(response.contains("grpc-status: 7\r\n"), "{response}");
    cluster_client(&node).describe(DescribeRequest::default()).await.unwrap();
}

fn file_with(text: &str) -> NamedTempFile {
    let mut file = NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file
}

#[tokio::test]
async fn members_with_a_key_call_each_other_and_refuse_a_caller_without_it() {
    let source = Source::start().await;
    let spec = json!({
        "resources": {"limits": {"memory": "256Mi"}},
        "invalidation": {"stalenessBoundSeconds": 2},
        "groups": [{"name": "users"}],
        "loaders": [{"name": "source", "grpc": {"target": source.address}, "timeoutMilliseconds": 10_000}],
    });
    let spec = file_with(&spec.to_string());
    let key = file_with("the key of this ring\n");
    let ring = [Ports::free().unwrap(), Ports::free().unwrap()];
    let mut nodes = Vec::new();
    for index in 0..ring.len() {
        let mut flags = vec!["groupcache-node".to_owned(), format!("--key-file={}", key.path().display())];
        flags.extend(member_flags(&ring, index, spec.path()));
        let mut config = Args::parse_from(flags).into_config().unwrap();
        config.member.idle_timeout = crate::support::config("a").member.idle_timeout;
        nodes.push(start(config).await);
    }
    for node in &nodes {
        node.readiness().ready().await;
    }

    let owners = Ring::new(&[Member::active("node-0", ""), Member::active("node-1", "")]);
    let mut keys = (0..1_000).map(|number| format!("key-{number}"));
    let of_second = keys.find(|key| owners.owner(key.as_bytes()) == Some(1)).unwrap();
    let answer = client(&nodes[0]).await.get(get(of_second)).await.unwrap().into_inner();
    assert_eq!(answer.source(), Origin::Peer);
    cluster_client(&nodes[1]).describe(DescribeRequest::default()).await.unwrap_err();
}

/// Fails if the first node that is restarted with tokens refuses every client until the others have followed.
#[tokio::test]
async fn a_node_with_tokens_uses_its_own_rules_while_the_ring_has_none() {
    const TOKEN: &str = "shop-0123456789abcdef";
    let source = Source::start().await;
    let mut spec = json!({
        "resources": {"limits": {"memory": "256Mi"}},
        "invalidation": {"stalenessBoundSeconds": 2},
        "groups": [{"name": "users"}],
        "loaders": [{"name": "source", "grpc": {"target": source.address}, "timeoutMilliseconds": 10_000}],
    });
    let open = file_with(&spec.to_string());
    spec["access"] = json!({"secretName": "tokens", "tokens": [{"name": "shop", "verbs": ["Get"]}]});
    let closed = file_with(&spec.to_string());
    let folder = tempfile::tempdir().unwrap();
    let key = folder.path().join("key");
    std::fs::write(&key, "the key of this ring").unwrap();
    let tokens = tempfile::tempdir().unwrap();
    std::fs::write(tokens.path().join("shop"), TOKEN).unwrap();

    let ring = [Ports::free().unwrap(), Ports::free().unwrap()];
    let mut with_tokens = ring[1].flags("b", closed.path());
    with_tokens.push(format!("--token-dir={}", tokens.path().display()));
    let mut nodes = Vec::new();
    for own_flags in [ring[0].flags("a", open.path()), with_tokens] {
        let mut flags = vec!["groupcache-node".to_owned(), format!("--join={}", ring[0].cluster)];
        flags.push(format!("--key-file={}", key.display()));
        flags.extend(own_flags);
        let mut config = Args::parse_from(flags).into_config().unwrap();
        config.member.idle_timeout = crate::support::config("a").member.idle_timeout;
        let node = start(config).await;
        node.readiness().ready().await;
        nodes.push(node);
    }

    let bearer = format!("authorization: Bearer {TOKEN}\r\n");
    assert_eq!(statuses(&http(nodes[1].data, "GET", KEY, &bearer).await), ["200"]);
    assert_eq!(statuses(&http(nodes[1].data, "GET", KEY, "").await), ["401"]);
}
