//! Clients that do not read responses or finish requests use bounded memory, and lose their connection.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, stream};
use groupcache_member::memory::Memory;
use groupcache_node::node::Node;
use groupcache_ports::frames::{self, HELLO};
use groupcache_proto::{cache, cluster};
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use crate::edit_settings::EditSettings;
use crate::support::{Cluster, Source, apply, changed, client, get, http, metric, start, users, value};

/// Makes a request for a key.
type MakeRequest = fn(&str) -> Request<Body>;

/// Larger than the flow-control windows that clients open by default.
const LARGE: usize = 1 << 20;

/// Opens a connection whose flow-control windows grow only when responses are read. The task ends with the connection.
pub(crate) async fn connect(address: SocketAddr) -> (SendRequest<Body>, JoinHandle<()>) {
    connect_with_windows(address, 65_535, 1 << 30).await
}

/// The same with these windows for each response, and for all together.
async fn connect_with_windows(
    address: SocketAddr,
    each: u32,
    all: u32,
) -> (SendRequest<Body>, JoinHandle<()>) {
    let io = TokioIo::new(TcpStream::connect(address).await.unwrap());
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder.initial_stream_window_size(each).initial_connection_window_size(all);
    let (sender, connection) = builder.handshake(io).await.unwrap();
    (sender, tokio::spawn(async move { drop(connection.await) }))
}

pub(crate) fn over_http(key: &str) -> Request<Body> {
    Request::get(format!("http://x/v1/groups/users/keys/{key}")).body(Body::empty()).unwrap()
}

pub(crate) fn over_grpc(key: &str) -> Request<Body> {
    let message = get(key.to_owned()).encode_to_vec();
    let framed = [&[0], &u32::try_from(message.len()).unwrap().to_be_bytes()[..], &message].concat();
    let request = Request::post("http://x/groupcache.v1.CacheService/Get");
    request.header("content-type", "application/grpc").header("te", "trailers").body(framed.into()).unwrap()
}

/// A gRPC request with these messages. If `open` is true, the stream of messages does not end.
pub(crate) fn grpc_request(path: &str, messages: &[Vec<u8>], open: bool) -> Request<Body> {
    let framed = messages.iter().map(|message| {
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        [&[0], &length[..], message].concat()
    });
    let framed = Bytes::from(framed.collect::<Vec<_>>().concat());
    let rest = if open { stream::pending().boxed() } else { stream::empty().boxed() };
    let body = stream::iter([Ok::<_, std::convert::Infallible>(framed)]).chain(rest);
    let request = Request::post(format!("http://x/{path}"));
    let request = request.header("content-type", "application/grpc").header("te", "trailers");
    request.body(Body::from_stream(body)).unwrap()
}

/// Eight Gets of a key on one stream.
fn over_stream(key: &str) -> Request<Body> {
    let call = |id| {
        let call = Some(cache::stream_request::Call::Get(get(key.to_owned())));
        cache::StreamRequest { id, deadline_ms: 30_000, call }.encode_to_vec()
    };
    grpc_request("groupcache.v1.CacheService/Stream", &(0..8).map(call).collect::<Vec<_>>(), true)
}

/// Eight Gets of a key on one stream of batches.
pub(crate) fn over_batch(key: &str) -> Request<Body> {
    let wanted = Some(cache::batch_call::Wanted::Key(Bytes::from(key.to_owned())));
    let call = |id| cache::BatchCall { id, deadline_ms: 30_000, wanted: wanted.clone() };
    let groups = vec![cache::GroupCalls { group: "users".into(), calls: (0..8).map(call).collect() }];
    let message = cache::BatchRequest { groups, withdrawn: Vec::new() };
    grpc_request("groupcache.v1.CacheService/Batch", &[message.encode_to_vec()], true)
}

pub(crate) fn fetch(key: &str) -> cluster::FetchRequest {
    let group = "users".into();
    let key = Bytes::from(key.to_owned());
    cluster::FetchRequest { group, key, deadline_ms: 30_000, ..Default::default() }
}

fn over_fetch(key: &str) -> Request<Body> {
    grpc_request("groupcache.cluster.v1.ClusterService/Fetch", &[fetch(key).encode_to_vec()], false)
}

/// The bytes of all responses that were not sent yet.
pub(crate) async fn outgoing_bytes(node: &Node) -> u64 {
    metric(node, "groupcache_outgoing_bytes").await
}

/// Starts a node with this memory limit.
pub(crate) async fn start_with_memory(source: &Source, memory: u64) -> Cluster {
    let node = start(changed("a", |member| member.memory = Memory::detect(Some(memory), 75))).await;
    let mut configuration = users(source.address);
    // On a busy host many loads at once wait longer than the default allows, and delay the heartbeats.
    configuration.set_loader("concurrency.queueTimeoutMilliseconds", 10_000);
    configuration.staleness_bound_ms = 8_000;
    let cluster = Cluster { nodes: vec![node], configuration };
    let pushed = cluster.snapshot(groupcache_ring::Version::new(1, 1));
    assert_eq!(apply(&cluster.nodes[0], pushed).await.faults, Vec::<String>::new());
    cluster.wait_until_serving().await;
    cluster
}

/// Fails if the node does not notice that a response is not read. The connection would then last for ten minutes.
#[tokio::test]
async fn a_client_that_does_not_read_loses_its_connection() {
    let source = Source::start().await;
    source.put("large", &"v".repeat(LARGE));
    let cluster = start_with_memory(&source, 1 << 30).await;
    for request in [over_http("large"), over_grpc("large")] {
        let (mut sender, ended) = connect(cluster.nodes[0].data).await;
        let unread = sender.send_request(request).await.unwrap();
        tokio::time::pause();
        let started = Instant::now();
        timeout(Duration::from_secs(60), ended).await.expect("the connection is not closed").unwrap();
        assert!(started.elapsed() >= Duration::from_secs(19), "{:?}", started.elapsed());
        tokio::time::resume();
        drop(unread);
    }
    assert_eq!(metric(&cluster.nodes[0], r#"groupcache_slow_readers_total{port="data"}"#).await, 2);
    assert_eq!(value(&cluster.nodes[0], "k").await, "k");
}

/// Fails if unread responses do not count towards the memory limit, or keep their memory although other callers need
/// it.
#[tokio::test]
async fn unread_responses_stay_within_the_memory_limit_and_yield_memory_to_others() {
    let source = Source::start().await;
    source.put("large", &"v".repeat(LARGE));
    // Responses of this size may take the memory for two.
    let cluster = start_with_memory(&source, 32 << 20).await;
    let node = &cluster.nodes[0];
    let mut unread = Vec::new();
    for make_request in [over_http, over_grpc].iter().cycle().take(6) {
        let (sender, _) = connect(node.data).await;
        for _ in 0..3 {
            let mut sender = sender.clone();
            let request = make_request("large");
            unread.push(tokio::spawn(async move { sender.send_request(request).await }));
        }
    }
    while outgoing_bytes(node).await < 2 << 20 {
        tokio::task::yield_now().await;
    }
    assert_eq!(outgoing_bytes(node).await, 2 << 20);
    // Small responses are still sent. A large one is sent after a connection that does not read was closed.
    assert_eq!(value(node, "k").await, "k");
    let answer = timeout(Duration::from_secs(15), client(node).await.get(get("large"))).await;
    assert!(answer.expect("the memory is not freed").is_ok());
    drop(unread);
    while outgoing_bytes(node).await > 0 {
        tokio::task::yield_now().await;
    }
}

/// Fails if responses on streams or to fetches do not count towards the memory limit. Three connections could then use
/// 360 MiB.
#[tokio::test]
async fn unread_streams_stay_within_the_memory_limit_and_are_closed() {
    let source = Source::start().await;
    source.put("large", &"v".repeat(LARGE));
    let cluster = start_with_memory(&source, 512 << 20).await;
    let node = &cluster.nodes[0];
    assert_eq!(value(node, "large").await.len(), LARGE);
    let cases: [(_, MakeRequest, _, _, _); 3] = [
        (node.data, over_stream, "large", 15, 2 << 20),
        (node.data, over_batch, "large", 15, 2 << 20),
        (node.cluster, over_fetch, "large", 120, 2 << 20),
    ];
    // One connection may use 1/256 of the memory.
    let max_bytes = 2 << 20;
    for (address, make_request, key, streams, min_bytes) in cases {
        let (sender, ended) = connect(address).await;
        let mut unread = Vec::new();
        for _ in 0..streams {
            let mut sender = sender.clone();
            let request = make_request(key);
            unread.push(tokio::spawn(async move { sender.send_request(request).await }));
        }
        // Large responses use all of it. Of smaller ones, some have reserved memory but were not written yet.
        while outgoing_bytes(node).await < min_bytes {
            tokio::task::yield_now().await;
        }
        for _ in 0..20 {
            assert!(outgoing_bytes(node).await <= max_bytes, "{}", outgoing_bytes(node).await);
        }
        // The client reads nothing until the node closes the connection.
        tokio::time::pause();
        timeout(Duration::from_secs(60), ended).await.expect("the connection is not closed").unwrap();
        tokio::time::resume();
        drop(unread);
        while outgoing_bytes(node).await > 0 {
            tokio::task::yield_now().await;
        }
    }
    assert_eq!(value(node, "k").await, "k");
}

/// The same for a peer stream, whose responses would take 60 MiB.
#[tokio::test]
async fn an_unread_peer_stream_stays_within_the_memory_limit_and_is_closed() {
    const FETCHES: usize = 1_000;
    const MEDIUM: usize = 60 << 10;
    let source = Source::start().await;
    source.put("medium", &"v".repeat(MEDIUM));
    let cluster = start_with_memory(&source, 512 << 20).await;
    let node = &cluster.nodes[0];
    assert_eq!(value(node, "medium").await.len(), MEDIUM);
    let mut requests = BytesMut::from(&HELLO[..]);
    for id in 1..=FETCHES as u64 {
        let call = Some(cluster::exchange_request::Call::Fetch(fetch("medium")));
        frames::put(&cluster::ExchangeRequest { id, call }, &mut requests);
    }
    let mut stream = TcpStream::connect(node.cluster).await.unwrap();
    stream.write_all(&requests).await.unwrap();
    while outgoing_bytes(node).await == 0 {
        tokio::task::yield_now().await;
    }
    for _ in 0..20 {
        assert!(outgoing_bytes(node).await <= 2 << 20, "{}", outgoing_bytes(node).await);
    }
    tokio::time::pause();
    sleep(Duration::from_secs(60)).await;
    tokio::time::resume();
    assert_eq!(outgoing_bytes(node).await, 0);
    // The connection ends with a reset if the node has not read all requests.
    let mut responses = Vec::new();
    let read = timeout(Duration::from_secs(15), stream.read_to_end(&mut responses)).await;
    assert!(read.is_ok(), "the connection is not closed");
    assert!(responses.len() < FETCHES * MEDIUM / 2, "{}", responses.len());
}

/// Many connections with many calls each, on a node whose working memory of 8 MiB holds 1,024 calls.
const CONNECTIONS: usize = 10;
const CALLS: usize = 100;
const SMALL_LIMIT: u64 = 32 << 20;

/// Waiting calls may take three quarters of what the reserve leaves.
const MAX_WAITING_CALLS: usize = 720;

/// Starts these calls for one key. Their clients read no answers. Returns the connections and the results.
async fn start_calls(
    node: &Node,
    key: &str,
    window: u32,
) -> (Vec<JoinHandle<()>>, FuturesUnordered<JoinHandle<hyper::Result<Response<Incoming>>>>) {
    let mut connections = Vec::new();
    let results = FuturesUnordered::new();
    for _ in 0..CONNECTIONS {
        let (sender, ended) = connect_with_windows(node.data, window, 65_535).await;
        connections.push(ended);
        for _ in 0..CALLS {
            let mut sender = sender.clone();
            let request = over_grpc(key);
            results.push(tokio::spawn(async move { sender.send_request(request).await }));
        }
    }
    (connections, results)
}

/// Fails if a connection is kept, or the memory of its calls.
async fn wait_until_closed(node: &Node, connections: Vec<JoinHandle<()>>) {
    tokio::time::pause();
    timeout(Duration::from_secs(25), join_all(connections)).await.expect("a connection is not closed");
    tokio::time::resume();
    while metric(node, "groupcache_calls_bytes").await > 0 {
        tokio::task::yield_now().await;
    }
}

/// True if the call was rejected in a way that tells the client that it was not begun.
pub(crate) fn is_refused(result: &hyper::Result<Response<Incoming>>) -> bool {
    let cause = result.as_ref().err().and_then(Error::source);
    let reason = cause.and_then(|cause| cause.downcast_ref::<h2::Error>()).and_then(h2::Error::reason);
    reason == Some(h2::Reason::REFUSED_STREAM)
}

/// Fails if waiting calls do not count towards the memory limit, or if a client that does not read their responses
/// keeps their memory.
#[tokio::test]
async fn calls_that_wait_for_a_load_stay_within_the_memory_limit() {
    let source = Source::start().await;
    let mut cluster = start_with_memory(&source, SMALL_LIMIT).await;
    cluster.configuration.set_group("maxBytes", "12Mi");
    cluster.configuration.add_group("others");
    apply(&cluster.nodes[0], cluster.snapshot(groupcache_ring::Version::new(1, 2))).await;
    let node = &cluster.nodes[0];
    assert_eq!(value(node, "k").await, "k");
    let (connections, mut results) = start_calls(node, "slow", 1).await;
    for _ in MAX_WAITING_CALLS..CONNECTIONS * CALLS {
        let result = results.next().await.unwrap().unwrap();
        // RESOURCE_EXHAUSTED, or UNAVAILABLE in place of a refused stream.
        assert!(
            is_refused(&result)
                || matches!(result.unwrap().headers()["grpc-status"].as_bytes(), b"8" | b"14")
        );
    }
    let refused = async || metric(node, r#"groupcache_refusals_total{reason="memory"}"#).await;
    // Until every call is refused or waits, with 8 KiB.
    while refused().await + metric(node, "groupcache_calls_bytes").await / 8_192
        < (CONNECTIONS * CALLS) as u64
    {}
    // Hits, Removes and the misses of other groups are served meanwhile.
    assert_eq!(value(node, "k").await, "k");
    assert!(http(node.data, "DELETE", "/v1/groups/users/keys/k", "").await.starts_with("HTTP/1.1 204 "));
    assert!(http(node.data, "GET", "/v1/groups/others/keys/new", "").await.ends_with("new"));
    source.release_slow_loads(1);
    let answers: Vec<_> = results.map(Result::unwrap).collect().await;
    let served = answers.iter().flatten().filter(|answer| !answer.headers().contains_key("grpc-status"));
    let served = served.count();
    assert!(served > 200, "{served}");
    wait_until_closed(node, connections).await;
}

/// Fails if small answers do not count towards the memory limit, or if a client that does not read them keeps its
/// connection and their memory.
#[tokio::test]
async fn small_answers_that_are_not_read_stay_within_the_memory_limit() {
    let source = Source::start().await;
    source.put("small", &"v".repeat(3_900));
    let cluster = start_with_memory(&source, SMALL_LIMIT).await;
    let node = &cluster.nodes[0];
    assert_eq!(value(node, "small").await.len(), 3_900);
    let (connections, results) = start_calls(node, "small", 65_535).await;
    let results: Vec<_> = results.map(Result::unwrap).collect().await;
    let served = results.iter().flatten().filter(|answer| !answer.headers().contains_key("grpc-status"));
    // 17 answers fit into the window of each connection. On a busy host, a few more begin before it counts as behind.
    let most_begun = CONNECTIONS * (17 + 4) + MAX_WAITING_CALLS;
    assert!(served.count() <= most_begun);
    assert_eq!(value(node, "small").await.len(), 3_900);
    wait_until_closed(node, connections).await;
}

/// Fails if the memory of a stream's responses is not freed when they are sent.
#[tokio::test]
async fn a_stream_that_is_read_can_exceed_the_memory_for_responses() {
    let source = Source::start().await;
    source.put("large", &"v".repeat(LARGE));
    let cluster = start_with_memory(&source, 64 << 20).await;
    let mut client = client(&cluster.nodes[0]).await;
    let call = |id| cache::StreamRequest {
        id,
        deadline_ms: 30_000,
        call: Some(cache::stream_request::Call::Get(get("large"))),
    };
    let calls = stream::iter((0..40).map(call).collect::<Vec<_>>()).chain(stream::pending());
    let mut answers = client.stream(calls).await.unwrap().into_inner();
    for _ in 0..40 {
        let answer =
            timeout(Duration::from_secs(20), answers.message()).await.expect("the memory is not freed");
        let answer = answer.unwrap().unwrap().answer;
        assert!(matches!(answer, Some(cache::stream_response::Answer::Get(_))), "{answer:?}");
    }
    while outgoing_bytes(&cluster.nodes[0]).await > 0 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_client_that_reads_slowly_keeps_its_connection() {
    let source = Source::start().await;
    source.put("large", &"v".repeat(LARGE));
    let cluster = start_with_memory(&source, 1 << 30).await;
    let mut stream = TcpStream::connect(cluster.nodes[0].data).await.unwrap();
    let request = b"GET /v1/groups/users/keys/large HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let mut read = 0;
    let mut piece = vec![0; 64 << 10];
    loop {
        tokio::time::pause();
        tokio::time::sleep(Duration::from_secs(5)).await;
        tokio::time::resume();
        match stream.read(&mut piece).await.unwrap() {
            0 => break,
            some => read += some,
        }
    }
    assert!(read > LARGE, "{read}");
}

/// Fails if the deadline starts only when the whole request has arrived.
#[tokio::test]
async fn an_incomplete_request_ends_at_its_deadline() {
    let source = Source::start().await;
    let cluster = start_with_memory(&source, 1 << 30).await;
    let (mut sender, _connection) = connect(cluster.nodes[0].data).await;
    let (mut body, half) = tokio::io::duplex(64);
    body.write_all(&[0, 0, 0, 1, 0, b'x']).await.unwrap();
    let half = Body::from_stream(tokio_util::io::ReaderStream::new(half));
    let request = Request::post("http://x/groupcache.v1.CacheService/Get")
        .header("content-type", "application/grpc")
        .header("grpc-timeout", "100m")
        .body(half)
        .unwrap();
    let answer = timeout(Duration::from_secs(10), sender.send_request(request)).await;
    let answer = answer.expect("the call does not end").unwrap();
    assert_eq!(answer.headers()["grpc-status"], (Code::DeadlineExceeded as i32).to_string());
}

/// Fails if applications may send messages as large as those of other nodes.
/// Each value takes a node's whole budget for responses, so most are dropped while they wait, and fetched again.
#[tokio::test]
async fn nodes_that_send_each_others_large_values_do_not_wait_for_each_other() {
    let source = Source::start().await;
    let mut configuration = users(source.address);
    configuration.set_group("maxBytes", "24Mi");
    configuration.set_group("hotCachePercent", 0);
    let cluster = Cluster::start_with(2, configuration, |mut config| {
        config.member.memory = Memory::detect(Some(32 * LARGE as u64), 75);
        config
    })
    .await;
    let mut reads = Vec::new();
    for number in 0..20 {
        let owner = number % 2;
        let key = cluster.key_of(owner, &format!("k{number}"));
        source.put(&key, &"v".repeat(LARGE));
        value(&cluster.nodes[owner], &key).await;
        reads.push((&cluster.nodes[1 - owner], key));
    }
    for value in join_all(reads.iter().map(|(node, key)| value(node, key))).await {
        assert_eq!(value.len(), LARGE);
    }
}

#[tokio::test]
async fn a_request_that_exceeds_the_largest_value_is_rejected_unread() {
    let source = Source::start().await;
    let cluster = start_with_memory(&source, 1 << 30).await;
    let mut client = client(&cluster.nodes[0]).await;
    let status = client.get(get(Bytes::from(vec![b'k'; 10 << 20]))).await.unwrap_err();
    assert_eq!(status.code(), Code::OutOfRange, "{status:?}");
    assert_eq!(value(&cluster.nodes[0], "k").await, "k");
}
