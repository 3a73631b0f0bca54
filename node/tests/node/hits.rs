//! The fast paths for Gets return the same responses as the router.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use bytes::Bytes;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::NoPeers;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_group::groups::Groups;
use groupcache_group::leases::Leases;
use groupcache_node::access::Access;
use groupcache_node::calls::Calls;
use groupcache_node::calls::incoming::Incoming;
use groupcache_node::data::endpoints;
use groupcache_ports::accepting::Acceptor;
use groupcache_ports::listener::{self, Limits, PortShutdown};
use groupcache_ports::metrics::ConnectionMetrics;
use groupcache_ports::outgoing::Outgoing;
use groupcache_ports::serving::Endpoints;
use groupcache_proto::cache::GetRequest;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_store::value::Key;
use http::HeaderMap;
use tokio::net::TcpListener;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request};

use crate::streams::StubControl;
use crate::support::{channel, get, http};

/// Two ports for the same groups.
struct Ports {
    /// A port without routes, so that only the fast paths answer.
    hits: SocketAddr,
    /// A port on which the router answers every request.
    router: SocketAddr,
}

async fn start_ports() -> Ports {
    let all = endpoints_with(&[]).await;
    Ports {
        hits: serve(Endpoints { router: Router::new(), ..all.clone() }).await,
        router: serve(Endpoints { hits: None, ..all }).await,
    }
}

/// The endpoints of a node whose group `users` has these keys in its cache. Its loader returns the key as the value.
pub(crate) async fn endpoints_with(cached: &[&str]) -> Endpoints {
    let groups = Arc::new(Groups::new(Arc::new(NoPeers), Leases::standalone()));
    let loader = FnLoader::new("source", |request| async move {
        let key = Bytes::copy_from_slice(request.key.as_bytes());
        Ok(match &key[..] {
            b"none" => Loaded::not_found(),
            b"empty" => Loaded::value(Bytes::new()),
            b"large" => Loaded::value(key.repeat(10_000)),
            b"huge" => Loaded::value(key.repeat(50_000)),
            _ => Loaded::value(key),
        })
    });
    let ttl = Some(Duration::from_secs(3600));
    let settings = Settings { ttl, negative_ttl: ttl, ..Settings::new("users", 1 << 20) };
    groups.configure(vec![(settings, Loading::ByLoader(Arc::new(loader)))]);
    groups.adopt(Arc::new(View::alone("a").unwrap()));
    let group = groups.get("users").unwrap();
    for key in cached {
        let key = Key::new((*key).to_owned(), 1 << 10).unwrap();
        group.get(&key, Origin::Client, Instant::now() + Duration::from_secs(10)).await.unwrap();
    }
    let calls = Calls::new(groups, Incoming::new(1 << 20), Access::open());
    endpoints::data(&calls, Arc::new(StubControl), &Arc::default()).unwrap().0
}

pub(crate) async fn serve(endpoints: Endpoints) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(serve_at(Box::new(listener), endpoints));
    address
}

/// Serves the connections of an acceptor.
pub(crate) async fn serve_at(acceptor: Box<dyn Acceptor>, endpoints: Endpoints) {
    serve_within(Outgoing::new(1 << 20), acceptor, endpoints).await;
}

/// The same within this memory.
pub(crate) async fn serve_within(outgoing: Outgoing, acceptor: Box<dyn Acceptor>, endpoints: Endpoints) {
    let limits = Limits {
        port: "data",
        max_connections: 100,
        max_streams: 100,
        max_age: None,
        spread: Duration::ZERO,
    };
    let end = PortShutdown { close: CancellationToken::new(), abort: CancellationToken::new() };
    listener::serve(acceptor, endpoints, limits, end, outgoing, ConnectionMetrics::default()).await;
}

/// The sorted headers and the body of a response, without the headers that depend on the time.
fn without_times(answer: &str) -> (Vec<String>, String) {
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let time_headers = ["date: ", "age: ", "cache-status: "];
    let lines = head.lines().filter(|line| !time_headers.iter().any(|header| line.starts_with(header)));
    let mut head: Vec<String> = lines.map(str::to_owned).collect();
    head.sort();
    (head, body.to_owned())
}

#[tokio::test]
async fn a_hit_over_http_gets_the_routers_response() {
    let Ports { hits, router } = start_ports().await;
    let keys = "/v1/groups/users/keys";
    let missing = http(hits, "GET", &format!("{keys}/k"), "").await;
    assert!(missing.starts_with("HTTP/1.1 404 ") && missing.ends_with("\r\n\r\n"), "{missing}");
    for (key, headers) in [
        ("k", ""),
        ("%6B/..%2F%C3%BC", ""),
        ("k", "if-none-match: *\r\n"),
        ("k", "if-none-match: W/\"0\"\r\n"),
        ("k", "groupcache-timeout-ms: 0\r\n"),
        ("none", ""),
    ] {
        let path = format!("{keys}/{key}");
        http(router, "GET", &path, "").await;
        let hit = http(hits, "GET", &path, headers).await;
        let routed = http(router, "GET", &path, headers).await;
        assert_eq!(without_times(&hit), without_times(&routed), "{key} {headers}");
    }
    // These requests are left to the router although the key is cached.
    for (method, path, headers) in [
        ("HEAD", "k", ""),
        ("PUT", "k", "content-length: 0\r\n"),
        ("GET", "k?x", ""),
        ("GET", "%6", ""),
        ("GET", "k", "groupcache-timeout-ms: soon\r\n"),
        ("GET", "k", "grpc-timeout: soon\r\n"),
    ] {
        let response = http(hits, method, &format!("{keys}/{path}"), headers).await;
        let refused = response.contains("problem+json") && headers.contains("grpc");
        assert!(response.starts_with("HTTP/1.1 404 ") || refused, "{method} {path} {headers}: {response}");
    }
}

fn without_date(metadata: &MetadataMap) -> HeaderMap {
    let mut headers = metadata.clone().into_headers();
    headers.remove("date");
    headers
}

#[tokio::test]
async fn a_get_over_grpc_gets_the_routers_response() {
    let Ports { hits, router } = start_ports().await;
    let [mut hits, mut router] =
        [CacheServiceClient::new(channel(hits).await), CacheServiceClient::new(channel(router).await)];
    for key in ["k", "none", "large"] {
        let mut traced = Request::new(get(key));
        traced.metadata_mut().insert("traceparent", "any".parse().unwrap());
        assert_eq!(hits.get(traced).await.unwrap_err().code(), Code::Unimplemented, "it needs the router");
        let miss = hits.get(get(key)).await.unwrap();
        let hit = hits.get(get(key)).await.unwrap();
        let routed = router.get(get(key)).await.unwrap();
        assert_eq!(without_date(miss.metadata()), without_date(routed.metadata()));
        assert_eq!(without_date(hit.metadata()), without_date(routed.metadata()));
        let miss = miss.into_inner();
        let hit = hit.into_inner();
        let routed = routed.into_inner();
        assert_eq!(miss.outcome, routed.outcome);
        assert_ne!(miss.source, routed.source);
        assert_eq!((hit.outcome, hit.source), (routed.outcome, routed.source));
        assert!(hit.ttl_remaining_ms >= routed.ttl_remaining_ms && hit.age_ms <= routed.age_ms);
    }
    for failing in [get(""), GetRequest { group: "unknown".into(), ..get("k") }] {
        let direct = hits.get(failing.clone()).await.unwrap_err();
        let routed = router.get(failing).await.unwrap_err();
        assert_eq!((direct.code(), direct.message()), (routed.code(), routed.message()));
        assert_eq!(direct.details().len(), routed.details().len());
    }
    let mut invalid = Request::new(get("k"));
    invalid.metadata_mut().insert("grpc-timeout", "soon".parse().unwrap());
    assert_eq!(hits.get(invalid).await.unwrap_err().code(), Code::InvalidArgument);
}
