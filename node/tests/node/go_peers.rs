//! Requests from Go processes that list a node as a peer.

use bytes::Bytes;
use groupcache_control::configuration::{settings, to_wire};
use groupcache_proto::cluster::Configuration;
use groupcache_proto::family::{GetResponse, SetRequest};
use groupcache_proto::galaxy::galaxy_cache_client::GalaxyCacheClient;
use groupcache_proto::galaxy::{GetRequest, PeekRequest};
use groupcache_settings::go_peers::{GoPeers, Library};
use prost::Message;
use tonic::Code;

use crate::support::{Cluster, Source, channel, http, http_put, metric, send_raw, users, value};

/// Adds Go processes to a configuration. They list the nodes as `http://a:1` and so on.
pub(crate) fn with_go_peers(library: Library, processes: Vec<String>, wire: &Configuration) -> Configuration {
    let mut settings = settings(wire).unwrap();
    settings.go_peers = Some(GoPeers { library, processes, node_url: "http://{name}:1".to_owned() });
    to_wire(&settings)
}

/// Sends a GET as the Go libraries do. Returns the head and the body of the response.
async fn get(cluster: &Cluster, path: &str) -> (String, Vec<u8>) {
    let request = format!("GET /_groupcache/{path} HTTP/1.1\r\nHost: a:1\r\nConnection: close\r\n\r\n");
    let answer = send_raw(cluster.nodes[0].data, request.as_bytes()).await;
    let end = answer.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap();
    (String::from_utf8_lossy(&answer[..end]).into_owned(), answer[end + 4..].to_vec())
}

/// Gets a key as a Go process does, and returns its value.
async fn get_value(cluster: &Cluster, path: &str) -> String {
    let (head, body) = get(cluster, path).await;
    assert!(head.starts_with("HTTP/1.1 200 "), "{path}: {head}");
    assert!(head.to_lowercase().contains(&format!("content-length: {}", body.len())), "{head}");
    let response = GetResponse::decode(&*body).unwrap();
    String::from_utf8_lossy(&response.value.unwrap()).into_owned()
}

#[tokio::test]
async fn go_processes_get_values_and_statuses_that_their_library_understands() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, with_go_peers(Library::Mailgun, vec![], &users(source.address))).await;
    for (path, key) in [
        ("users/a%20b", "a b"),
        ("users/a+b", "a+b"),
        ("users/a%2Fb", "a/b"),
        ("users/a/b//c", "a/b//c"),
        ("users/..", ".."),
        ("users%2Fk", "k"),
    ] {
        assert_eq!(get_value(&cluster, path).await, key, "{path}");
    }
    for (path, status, text) in [
        ("users", 400, "a path is /_groupcache/{group}/{key}"),
        ("users/", 400, "the key is empty"),
        ("users/none", 404, "no such key"),
        ("users/fail", 503, "the disk is gone"),
        // 404 would mean that the key is missing.
        ("nope/k", 500, "there is no group \"nope\""),
    ] {
        let (head, body) = get(&cluster, path).await;
        assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{path}: {head}");
        assert!(String::from_utf8_lossy(&body).contains(text), "{path}: {body:?}");
        assert!(head.contains("content-type: text/plain") && body.ends_with(b"\n"), "{path}: {head}");
    }
    let answer = http(cluster.nodes[0].data, "PATCH", "/_groupcache/users/k", "").await;
    assert!(
        answer.starts_with("HTTP/1.1 405 ") && answer.contains("allow: GET, PUT, DELETE, POST"),
        "{answer}"
    );
    assert_eq!(metric(&cluster.nodes[0], "groupcache_go_faults_total{fault=\"other_url\"}").await, 0);
}

#[tokio::test]
async fn sets_and_removes_of_go_processes_take_effect_at_the_node() {
    let source = Source::start().await;
    let cluster =
        Cluster::start(1, with_go_peers(Library::GroupcacheGo, vec![], &users(source.address))).await;
    let node = &cluster.nodes[0];
    let path = "/_groupcache/users/k";
    let set = async |value: &'static str, expire| {
        let set = SetRequest {
            group: Bytes::from_static(b"users"),
            key: Bytes::from_static(b"k"),
            value: Some(value.into()),
            expire,
        };
        let answer = http_put(node.data, path, "", &set.encode_to_vec()).await;
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    };
    source.put("k", "loaded");
    assert_eq!(value(node, "k").await, "loaded");
    set("set", None).await;
    assert_eq!(value(node, "k").await, "set");
    assert_eq!(source.loads_of("k"), 1);
    assert!(http(node.data, "DELETE", path, "").await.starts_with("HTTP/1.1 200 "));
    assert_eq!((value(node, "k").await.as_str(), source.loads_of("k")), ("loaded", 2));
    // A Set that has expired by the node's clock removes the old value, and the new one is not stored.
    set("late", Some(1)).await;
    assert_eq!((value(node, "k").await.as_str(), source.loads_of("k")), ("loaded", 3));
    assert_eq!(metric(node, "groupcache_go_faults_total{fault=\"expired\"}").await, 1);
    let keys = r#"{"group":"users","keys":["k","other"]}"#;
    let request = format!("content-length: {}\r\n\r\n{keys}", keys.len());
    let answer = http(node.data, "POST", "/_groupcache/users/_remove-keys/", &request).await;
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    assert_eq!((value(node, "k").await.as_str(), source.loads_of("k")), ("loaded", 4));
    assert!(http_put(node.data, path, "", b"\xFF\xFF").await.starts_with("HTTP/1.1 400 "));
    let large = SetRequest { value: Some(vec![0; 2 << 20].into()), ..SetRequest::default() };
    let answer = http_put(node.data, path, "", &large.encode_to_vec()).await;
    assert!(answer.starts_with("HTTP/1.1 413 ") && answer.contains("maxValueBytes"), "{answer}");
    assert_eq!(metric(node, "groupcache_go_faults_total{fault=\"too_large\"}").await, 1);
}

#[tokio::test]
async fn without_go_peers_the_node_answers_not_implemented_instead_of_missing_key() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let (head, body) = get(&cluster, "users/k").await;
    assert!(head.starts_with("HTTP/1.1 501 "), "{head}");
    assert!(String::from_utf8_lossy(&body).contains("set goPeers.library"), "{body:?}");
    let mut client = GalaxyCacheClient::new(channel(cluster.nodes[0].data).await);
    let request = GetRequest { galaxy: "users".into(), key: Bytes::from_static(b"k") };
    let refused = client.get_from_peer(request).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unimplemented);
    assert_eq!(metric(&cluster.nodes[0], "groupcache_go_faults_total{fault=\"not_turned_on\"}").await, 2);
}

#[tokio::test]
async fn a_go_process_with_another_ring_is_counted_as_a_problem() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, with_go_peers(Library::Golang, vec![], &users(source.address))).await;
    let node = &cluster.nodes[0];
    let other_url = "groupcache_go_faults_total{fault=\"other_url\"}";
    let not_the_owner = "groupcache_go_faults_total{fault=\"not_the_owner\"}";
    for n in 0..20 {
        get_value(&cluster, &format!("users/key-{n}")).await;
    }
    assert_eq!(metric(node, other_url).await, 0);
    let others = metric(node, not_the_owner).await;
    assert!((1..20).contains(&others), "the other node owns {others} of 20 keys");
    http(node.data, "GET", "/_groupcache/users/k", "").await;
    assert_eq!(metric(node, other_url).await, 1);
    // A request of a Go process is never forwarded to another node.
    let forwarded = "groupcache_peer_requests_total{call=\"fetch\",code=\"ok\"}";
    assert_eq!(metric(node, forwarded).await, 0);
}

#[tokio::test]
async fn galaxycache_processes_get_values_and_status_codes() {
    let source = Source::start().await;
    let cluster =
        Cluster::start(1, with_go_peers(Library::Galaxycache, vec![], &users(source.address))).await;
    let mut client = GalaxyCacheClient::new(channel(cluster.nodes[0].data).await);
    let get = |galaxy: &str, key: &'static [u8]| GetRequest { galaxy: galaxy.into(), key: key.into() };
    let peek = || PeekRequest { galaxy: "users".into(), key: Bytes::from_static(b"a+b") };
    assert_eq!(client.peek_peer(peek()).await.unwrap_err().code(), Code::NotFound);
    assert_eq!(source.loads_of("a+b"), 0);
    let answer = client.get_from_peer(get("users", b"a+b")).await.unwrap().into_inner();
    assert_eq!((&answer.value[..], answer.expiry), (&b"a+b"[..], None));
    assert_eq!(&client.peek_peer(peek()).await.unwrap().into_inner().value[..], b"a+b");
    for (galaxy, key, code) in [
        ("users", &b"none"[..], Code::NotFound),
        ("nope", b"k", Code::InvalidArgument),
        ("users", b"fail", Code::DataLoss),
    ] {
        let refused = client.get_from_peer(get(galaxy, key)).await.unwrap_err();
        assert_eq!(refused.code(), code, "{refused:?}");
    }
}

/// Fails if a load in flight replaces the result of a later Remove or Set.
#[tokio::test]
async fn a_load_in_flight_does_not_undo_a_remove_or_set_of_a_go_process() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, with_go_peers(Library::Mailgun, vec![], &users(source.address))).await;
    let address = cluster.nodes[0].data;
    let spawn_get = |key: &str| {
        let path = format!("/v1/groups/users/keys/{key}");
        tokio::spawn(async move { http(address, "GET", &path, "").await })
    };
    let removed = spawn_get("slow-removed");
    source.wait_for_slow_loads(1).await;
    http(address, "DELETE", "/_groupcache/users/slow-removed", "").await;
    let set = spawn_get("slow-set");
    source.wait_for_slow_loads(1).await;
    let group = Bytes::from_static(b"users");
    let key = Bytes::from_static(b"slow-set");
    let body = SetRequest { group, key, value: Some(Bytes::from_static(b"new")), expire: None };
    http_put(address, "/_groupcache/users/slow-set", "", &body.encode_to_vec()).await;
    source.release_slow_loads(9);
    assert!(removed.await.unwrap().starts_with("HTTP/1.1 200 "));
    assert!(set.await.unwrap().starts_with("HTTP/1.1 200 "));
    assert_eq!(value(&cluster.nodes[0], "slow-set").await, "new");
    assert_eq!(value(&cluster.nodes[0], "slow-removed").await, "slow-removed");
    assert_eq!((source.loads_of("slow-set"), source.loads_of("slow-removed")), (1, 2));
}
