//! Values in requests: they may be as large as the group allows, but all together use a bounded amount of memory.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures::future::{select_all, try_join_all};
use futures::{StreamExt, stream};
use groupcache_node::node::Node;
use groupcache_proto::cache::get_response::Outcome;
use http::Request;
use http_body_util::BodyExt;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tonic::Code;

use crate::large_values::{MAX_VALUE_BYTES, start_nodes};
use crate::redis::Client;
use crate::support::{Source, client, get, http_put, metric, set, value};

/// With this limit, the working memory beside the group has room for one such value from each protocol.
const SMALL_LIMIT: u64 = 256 << 20;

const STREAM: &str = "groupcache.v1.CacheService/Stream";

#[tokio::test]
async fn a_value_of_the_maximum_size_reaches_every_node() {
    let source = Source::start().await;
    let cluster = start_nodes(2, &source, 1 << 30).await;
    for owner in 0..2 {
        for over_http in [false, true] {
            let key = cluster.key_of(owner, if over_http { "http" } else { "grpc" });
            let large = Bytes::from(vec![b'v'; MAX_VALUE_BYTES]);
            if over_http {
                let path = format!("/v1/groups/users/keys/{key}");
                let answer = http_put(cluster.nodes[0].data, &path, "", &large).await;
                assert!(answer.starts_with("HTTP/1.1 204 "), "{answer}");
            } else {
                client(&cluster.nodes[0]).await.set(set(&key, large.clone())).await.unwrap();
            }
            for node in &cluster.nodes {
                let mut client = client(node).await.max_decoding_message_size(2 * MAX_VALUE_BYTES);
                let answer = client.get(get(key.clone())).await.unwrap().into_inner();
                assert!(
                    answer.outcome == Some(Outcome::Value(large.clone())),
                    "the node returned another value"
                );
            }
            assert_eq!(source.loads_of(&key), 0);
        }
    }
}

/// Sends half of a Set over gRPC, and never the rest. Returns the gRPC status of the response.
async fn send_half_over_grpc(address: std::net::SocketAddr) -> Option<String> {
    let io = TokioIo::new(TcpStream::connect(address).await.unwrap());
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await.unwrap();
    tokio::spawn(connection);
    let message = set("half", vec![b'x'; MAX_VALUE_BYTES]).encode_to_vec();
    let framed = [&[0], &u32::try_from(message.len()).unwrap().to_be_bytes()[..], &message].concat();
    let (mut body, half) = tokio::io::duplex(64 << 10);
    let sender_task = tokio::spawn(async move {
        // This fails if the node rejects the call before it has read half of it.
        body.write_all(&framed[..framed.len() / 2]).await.ok();
        std::future::pending::<()>().await;
        drop(body);
    });
    let request = Request::post("http://x/groupcache.v1.CacheService/Set")
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Body::from_stream(tokio_util::io::ReaderStream::new(half)))
        .unwrap();
    let answer = sender.send_request(request).await;
    sender_task.abort();
    Some(answer.ok()?.headers().get("grpc-status")?.to_str().unwrap().to_owned())
}

/// Sends half of a PUT, and never the rest. Returns the beginning of the response.
async fn send_half_over_http(address: std::net::SocketAddr) -> Option<String> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let head = format!(
        "PUT /v1/groups/users/keys/half HTTP/1.1\r\nhost: x\r\ncontent-length: {MAX_VALUE_BYTES}\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(&vec![b'x'; MAX_VALUE_BYTES / 2]).await.ok()?;
    let mut answer = [0; 12];
    stream.read_exact(&mut answer).await.ok()?;
    Some(String::from_utf8_lossy(&answer).into_owned())
}

async fn incoming_bytes(node: &Node) -> u64 {
    metric(node, "groupcache_incoming_bytes").await
}

/// Waits until requests have at least this much memory, and returns how much.
async fn wait_for_incoming(node: &Node, bytes: usize) -> u64 {
    let reserved = async {
        loop {
            let reserved = incoming_bytes(node).await;
            if reserved >= bytes as u64 {
                return reserved;
            }
        }
    };
    timeout(Duration::from_secs(20), reserved).await.expect("the bytes that arrive are not counted")
}

/// Fails if bodies do not count towards the memory for requests, or if one without memory is refused although it can
/// wait.
#[tokio::test]
async fn requests_that_find_no_memory_wait_for_it() {
    let source = Source::start().await;
    let cluster = start_nodes(1, &source, SMALL_LIMIT).await;
    let node = &cluster.nodes[0];
    let unfinished = [
        tokio::spawn(send_half_over_grpc(node.data)),
        tokio::spawn(send_half_over_grpc(node.data)),
        tokio::spawn(send_half_over_http(node.data)),
        tokio::spawn(send_half_over_http(node.data)),
    ];
    wait_for_incoming(node, 2 * MAX_VALUE_BYTES).await;
    let large = Bytes::from(vec![b'v'; MAX_VALUE_BYTES]);
    let mut grpc = client(node).await;
    let mut redis = Client::connect(&cluster, 0).await;
    let writes = async {
        tokio::join!(
            async { grpc.set(set("grpc", large.clone())).await.map(drop).unwrap() },
            http_put(node.data, "/v1/groups/users/keys/http", "", &large),
            async {
                redis.send(&["SET", "redis", str::from_utf8(&large).unwrap()]).await;
                redis.expect("+OK\r\n").await;
            },
        )
    };
    let others = async {
        // Small requests are served meanwhile.
        assert_eq!(value(node, "k").await, "k");
        client(node).await.set(set("small", vec![b'v'; 100_000])).await.unwrap();
        assert!(incoming_bytes(node).await < 4 * MAX_VALUE_BYTES as u64);
        unfinished.iter().for_each(JoinHandle::abort);
    };
    let (((), answer, ()), ()) = tokio::join!(writes, others);
    assert!(answer.starts_with("HTTP/1.1 204 "), "{answer}");
    assert_eq!(metric(node, r#"groupcache_refusals_total{reason="memory"}"#).await, 0);
    while incoming_bytes(node).await > 0 {}
}

/// Fails if requests that wait fill the window of their connection, so that neither the others nor a Remove arrive.
#[tokio::test]
async fn large_sets_on_one_connection_all_succeed() {
    let source = Source::start().await;
    let cluster = start_nodes(1, &source, SMALL_LIMIT).await;
    let node = &cluster.nodes[0];
    let client = client(node).await;
    let large = Bytes::from(vec![b'v'; 1 << 20]);
    let sets = (0..60).map(|n| {
        let mut client = client.clone();
        let request = set(&format!("k{n}"), large.clone());
        async move { client.set(request).await.map(drop) }
    });
    try_join_all(sets).await.unwrap();
}

/// Fails if a client that stops within a large request blocks the smaller requests of all others until its deadline.
#[tokio::test]
async fn an_unfinished_request_leaves_memory_to_smaller_ones() {
    let source = Source::start().await;
    let cluster = start_nodes(1, &source, SMALL_LIMIT).await;
    let node = &cluster.nodes[0];
    for over_http in [false, true] {
        let unfinished = if over_http {
            tokio::spawn(send_half_over_http(node.data))
        } else {
            tokio::spawn(send_half_over_grpc(node.data))
        };
        wait_for_incoming(node, MAX_VALUE_BYTES).await;
        client(node).await.set(set("small", vec![b'v'; 100_000])).await.unwrap();
        unfinished.abort();
        while incoming_bytes(node).await > 0 {
            tokio::task::yield_now().await;
        }
    }
}

/// Starts a call whose message has `length` bytes, but sends only `sent` of them. Returns the gRPC status, if there is
/// one.
fn start_partial_call(
    address: std::net::SocketAddr,
    path: &'static str,
    length: usize,
    sent: usize,
) -> JoinHandle<Option<String>> {
    tokio::spawn(async move {
        let io = TokioIo::new(TcpStream::connect(address).await.unwrap());
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await.unwrap();
        tokio::spawn(connection);
        let message = [&[0], &u32::try_from(length).unwrap().to_be_bytes()[..], &vec![b'x'; sent]].concat();
        let body = stream::iter([Ok::<_, std::io::Error>(Bytes::from(message))]).chain(stream::pending());
        let request = Request::post(format!("http://x/{path}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(Body::from_stream(body))
            .unwrap();
        let answer = sender.send_request(request).await.ok()?;
        let header_status = answer.headers().get("grpc-status").cloned();
        let trailers = answer.into_body().collect().await.ok()?.trailers().cloned().unwrap_or_default();
        let status = header_status.or(trailers.get("grpc-status").cloned())?;
        Some(status.to_str().unwrap().to_owned())
    })
}

/// Fails if a message of a stream counts only when it is complete, or has no timeout.
#[tokio::test]
async fn incomplete_messages_of_streams_count_towards_the_memory_limit_and_time_out() {
    let source = Source::start().await;
    let cluster = start_nodes(1, &source, SMALL_LIMIT).await;
    let node = &cluster.nodes[0];
    let start_stream = || start_partial_call(node.data, STREAM, (1 << 20) - 5, 1 << 19);
    let streams: Vec<_> = (0..8).map(|_| start_stream()).collect();
    assert_eq!(wait_for_incoming(node, 8 << 20).await, 8 << 20);
    tokio::time::pause();
    for stream in streams {
        let status =
            timeout(Duration::from_secs(60), stream).await.expect("the stream does not time out").unwrap();
        assert_eq!(status, Some((Code::DeadlineExceeded as i32).to_string()));
    }
    tokio::time::resume();
    assert_eq!(incoming_bytes(node).await, 0);
    assert_eq!(value(node, "k").await, "k");
}

/// Fails if such a service accepts messages of up to 4 MB, which is the library's default.
#[tokio::test]
async fn services_with_small_requests_reject_large_messages() {
    let source = Source::start().await;
    let cluster = start_nodes(1, &source, 192 << 20).await;
    let too_large = Some((Code::OutOfRange as i32).to_string());
    for (path, expected) in [
        ("grpc.health.v1.Health/Check", too_large.clone()),
        ("groupcache.cluster.v1.ClusterService/Describe", too_large),
        // This service ends its stream without an error.
        ("grpc.reflection.v1.ServerReflection/ServerReflectionInfo", Some("0".to_owned())),
        ("grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", Some("0".to_owned())),
    ] {
        let call = start_partial_call(cluster.nodes[0].data, path, 1 << 20, 1 << 19);
        let status = timeout(Duration::from_secs(10), call).await.expect(path).unwrap();
        assert_eq!(status, expected, "{path}");
    }
}

/// Fails if clients that stop within their requests keep all memory from the others until their deadlines.
#[tokio::test]
async fn clients_that_stop_sending_lose_their_memory_when_another_one_waits() {
    const BYTES: usize = MAX_VALUE_BYTES;
    let source = Source::start().await;
    let cluster = start_nodes(1, &source, SMALL_LIMIT).await;
    let node = &cluster.nodes[0];
    let call = start_partial_call(node.data, "groupcache.v1.CacheService/Set", BYTES, 1);
    let mut http = TcpStream::connect(node.data).await.unwrap();
    let head = format!("PUT /v1/groups/users/keys/k HTTP/1.1\r\nhost: x\r\ncontent-length: {BYTES}\r\n\r\n");
    http.write_all(head.as_bytes()).await.unwrap();
    let mut redis = TcpStream::connect(node.redis.unwrap()).await.unwrap();
    redis.write_all(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${BYTES}\r\n").as_bytes()).await.unwrap();
    redis.write_all(&vec![b'x'; 100_000]).await.unwrap();
    wait_for_incoming(node, 3 * BYTES).await;
    // They have stalled after 5 s, but nobody needs their memory yet.
    sleep(Duration::from_secs(6)).await;
    assert!(incoming_bytes(node).await >= 3 * BYTES as u64);

    // It queues behind the stalled PUT, which is the smallest of the three, and so the last to go.
    let answer = http_put(node.data, "/v1/groups/users/keys/k", "", &vec![b'v'; BYTES]).await;
    assert!(answer.starts_with("HTTP/1.1 204 "), "{answer}");

    assert_eq!(call.await.unwrap(), Some((Code::ResourceExhausted as i32).to_string()));
    let mut status = [0; 12];
    let mut error = String::new();
    http.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 503");
    redis.read_to_string(&mut error).await.unwrap();
    assert!(error.contains("the command arrived too slowly"), "{error}");
    assert_eq!(metric(node, r#"groupcache_refusals_total{reason="slow_sender"}"#).await, 3);
}

#[tokio::test]
async fn a_stream_that_stops_within_a_message_ends_when_others_wait() {
    let source = Source::start().await;
    let cluster = start_nodes(1, &source, SMALL_LIMIT).await;
    let streams = (0..20).map(|_| start_partial_call(cluster.nodes[0].data, STREAM, 1 << 20, 1));
    // Otherwise they would end after 30 s.
    let (status, ..) = timeout(Duration::from_secs(20), select_all(streams)).await.expect("none has ended");
    assert_eq!(status.unwrap(), Some((Code::DeadlineExceeded as i32).to_string()));
}
