//! Connections over HTTP/1.1 that stay open, on which hits are answered without hyper. hyper alone is the reference.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use groupcache_ports::http1_messages::{PlainRequest, Responses};
use groupcache_ports::peeked_body::PeekedBody;
use groupcache_ports::serving::{Endpoints, Handler, Hits, PlainOutcome, SmallBody};
use http::{Extensions, Request, Response};
use regex::Regex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::hits::{endpoints_with, serve};
use crate::support::{Cluster, Source, send_raw, users};

const LIMIT: Duration = Duration::from_secs(60);

/// Ends the connection after its response.
const CLOSE: &str = "connection: close\r\n";

fn get(key: &str, headers: &str) -> String {
    format!("GET /v1/groups/users/keys/{key} HTTP/1.1\r\nhost: x\r\n{headers}\r\n")
}

/// A PUT whose body looks like a request.
fn put_of_a_request() -> String {
    let body = get("empty", "");
    get("other", &format!("Content-Length: {}\r\n", body.len())).replace("GET", "PUT") + &body
}

/// Counts the hits that are answered without hyper.
struct Counted(Arc<dyn Hits>, Arc<AtomicUsize>);

impl Hits for Counted {
    fn answer(&self, request: &mut Request<PeekedBody>) -> Poll<Option<Response<SmallBody>>> {
        self.0.answer(request)
    }

    fn answer_plain(&self, request: &PlainRequest<'_>, responses: &mut Responses) -> PlainOutcome {
        let outcome = self.0.answer_plain(request, responses);
        if matches!(outcome, PlainOutcome::Answered) {
            self.1.fetch_add(1, Ordering::Relaxed);
        }
        outcome
    }
}

/// Sends requests in pieces of this size. Returns all that arrives until the connection ends, without the times in it.
async fn exchange(address: SocketAddr, requests: &str, piece: usize) -> String {
    let stream = TcpStream::connect(address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let (mut reader, mut writer) = stream.into_split();
    let mut responses = Vec::new();
    let send = async {
        for piece in requests.as_bytes().chunks(piece) {
            // It fails if the connection was closed after an invalid request, and so may the reading.
            writer.write_all(piece).await.ok();
            tokio::task::yield_now().await;
        }
    };
    let both = async { tokio::join!(send, reader.read_to_end(&mut responses)) };
    assert!(timeout(LIMIT, both).await.is_ok(), "the connection stays open after {requests:?}");
    let times =
        Regex::new(r"(date: )\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT|(age: )\d+|(ttl=)\d+").unwrap();
    let responses = times.replace_all(&String::from_utf8_lossy(&responses), "$1$2$3").into_owned();
    // The router and hyper have these two headers in different orders.
    let order = Regex::new(r"(content-length: \d+\r\n)(connection: .*\n)").unwrap();
    order.replace_all(&responses, "$2$1").into_owned()
}

/// Sends each case between two hits, to a port that answers hits itself and to one with hyper alone. A case has the
/// number of hits that are answered without hyper.
async fn compare(cases: &[(String, usize)]) {
    for piece in [usize::MAX, 7] {
        let cached = ["k", "none", "empty", "large", "ü/x"];
        let count = Arc::new(AtomicUsize::new(0));
        let ours = endpoints_with(&cached).await;
        let alone = endpoints_with(&cached).await;
        let hits = Some(Arc::new(Counted(ours.hits.clone().unwrap(), Arc::clone(&count))) as Arc<dyn Hits>);
        let ours = serve(Endpoints { hits, ..ours }).await;
        let alone = serve(Endpoints { hits: None, ..alone }).await;
        for (case, plain) in cases {
            let requests = [get("k", ""), case.clone(), get("k", ""), get("k", CLOSE)].concat();
            let expected = exchange(alone, &requests, piece).await;
            assert!(expected.starts_with("HTTP/1.1 200 OK\r\n"), "{case:?}: {expected}");
            assert_eq!(exchange(ours, &requests, piece).await, expected, "{case:?}");
            assert_eq!(count.swap(0, Ordering::Relaxed), *plain, "{case:?}");
        }
    }
}

/// Catches: a response that differs from hyper's in one byte, responses out of order, and a connection that stays with
/// hyper after a miss.
#[tokio::test]
async fn plain_requests_get_the_responses_of_hyper_and_the_next_hit_is_answered_without_it() {
    compare(&[
        (get("none", ""), 3),
        (get("empty", ""), 3),
        (get("%C3%BC%2Fx", "Connection: Keep-Alive\r\n"), 3),
        (get("k#fragment", ""), 3),
        (get("k", "If-None-Match: *\r\n"), 3),
        (get("k", "if-none-match: \"0\"\r\nif-none-match: *\r\n"), 3),
        (get("k", "groupcache-timeout-ms:  250 \r\n"), 3),
        (format!("\r\n{}", get("k", "").replace("\r\n", "\n")), 3),
        (get("k", "").replace("GET /", "GET http://x/"), 3),
        (get("k", "").repeat(200), 202),
        (get("missing", "").repeat(2), 3),
        (get("unseen", "if-none-match: *\r\n"), 2),
        (get("late", "groupcache-timeout-ms: 0\r\n"), 2),
        (get("uncached", "Cache-Control: only-if-cached\r\n"), 2),
        (get("k", "").replace("/users/", "/unknown/"), 2),
        (get("large", ""), 2),
        (get("large", "if-none-match: *\r\n"), 2),
        (get("k?x", ""), 2),
        (get("k", "Groupcache-Timeout-Ms: soon\r\n"), 2),
        (get("k", "grpc-timeout: soon\r\n"), 2),
        (get("k", "").replace("/v1/", "/v2/"), 2),
        (get("k", "").replace("GET", "HEAD"), 2),
        (get("other", "").replace("GET", "DELETE"), 2),
        (get("other", "content-length: 0\r\n").replace("GET", "PUT"), 2),
        (put_of_a_request(), 2),
    ])
    .await;
}

/// Catches: a body that is taken for a request, a byte that is lost when hyper takes over, and a request that is
/// answered although hyper rejects it.
#[tokio::test]
async fn any_other_request_leaves_the_connection_to_hyper() {
    let hidden = get("empty", "");
    let length = format!("Content-Length: {}\r\n", hidden.len());
    let chunks = format!("{:x}\r\n{hidden}\r\n0\r\n\r\n", hidden.len());
    let put = |headers: &str| get("other", headers).replace("GET", "PUT");
    let cases = [
        put(&length.repeat(2)) + &hidden,
        put(&length.replace(": ", ": +")) + &hidden,
        put(&(length.clone() + "transfer-encoding: chunked\r\n")) + &chunks,
        put("transfer-encoding: chunked\r\n") + &chunks,
        get("k", "content-length: 0\r\n"),
        get("k", "expect: 100-continue\r\n"),
        get("k", "upgrade: h2c\r\n"),
        get("k", "connection: keep-alive, close\r\n"),
        get("k", "content-length: 1\r\ncontent-length: 2\r\n"),
        get("k", "content-length : 5\r\n"),
        get("k", "Transfer-Encoding: gzip\r\n"),
        get("k", "x: y\r\n content-length: 5\r\n"),
        get("k", &"x: y\r\n".repeat(80)),
        get("k", &"x: y\r\n".repeat(200)),
        get("k", "").replace("1.1", "1.0"),
        get("k", "connection: keep-alive\r\n").replace("1.1", "1.0"),
        get("k", "").replace("GET", "get"),
        get("k<", ""),
        "\0\r\n\r\n".to_owned(),
    ];
    compare(&cases.map(|case| (case, 1))).await;

    // Whether hyper continues after a body that was not read depends on how the bytes arrive.
    let address = serve(endpoints_with(&["k", "empty"]).await).await;
    let unread_put = put_of_a_request().replacen("/users/", "/unknown/", 1);
    for piece in [usize::MAX, 7] {
        let responses = exchange(address, &(unread_put.clone() + &get("k", CLOSE)), piece).await;
        assert!(responses.starts_with("HTTP/1.1 400 ") && !responses.contains("length: 0"), "{responses}");
    }
    for case in [get("k", &length) + &hidden, get("k", "TRANSFER-ENCODING: chunked\r\n") + &chunks] {
        let responses = exchange(address, &(case + &get("k", CLOSE)), usize::MAX).await;
        assert!(responses.starts_with("HTTP/1.1 200 ") && !responses.contains("length: 0"), "{responses}");
    }
    let endless = format!("GET /v1/groups/users/keys/k HTTP/1.1\r\nx: {}", "y".repeat(20 << 10));
    let response = exchange(address, &endless, usize::MAX).await;
    assert!(response.starts_with("HTTP/1.1 431 "), "{response}");
}

/// Catches: a hit that overtakes a miss, and a large value that is cut off or counted twice.
#[tokio::test]
async fn requests_behind_a_slow_load_wait_for_it_and_a_large_hit_is_counted_once() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let node = &cluster.nodes[0];
    let large = "x".repeat(900 << 10);
    source.put("large", &large);
    send_raw(node.data, (get("large", "") + &get("k", CLOSE)).as_bytes()).await;

    let mut stream = TcpStream::connect(node.data).await.unwrap();
    stream.write_all(get("slow-1", "").as_bytes()).await.unwrap();
    source.wait_for_slow_loads(1).await;
    // More than the OS buffers, so that hyper has to wait for the client.
    let rest = [get("k", ""), get("large", "").repeat(10), get("large", CLOSE)];
    stream.write_all(rest.concat().as_bytes()).await.unwrap();
    source.release_slow_loads(1);
    let mut responses = String::new();
    stream.read_to_string(&mut responses).await.unwrap();
    let bodies =
        responses.split("HTTP/1.1 200 OK").skip(1).map(|response| response.split_once("\r\n\r\n").unwrap().1);
    assert!(bodies.eq(["slow-1", "k"].into_iter().chain([large.as_str(); 11])));
    assert_eq!(node.groups().get("users").unwrap().stats().main_hits, 12);
}

/// Catches: a call that continues until its deadline although its client has left.
#[tokio::test]
async fn a_miss_ends_when_its_client_leaves() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut stream = TcpStream::connect(cluster.nodes[0].data).await.unwrap();
    stream.write_all(get("slow-1", "").as_bytes()).await.unwrap();
    source.wait_for_slow_loads(1).await;
    stream.shutdown().await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert_eq!(response, "");
}

/// Catches: a client that keeps its connection forever by a head that never ends, or by responses that it never reads.
#[tokio::test]
async fn a_client_that_neither_completes_a_request_nor_reads_loses_its_connection() {
    let address = serve(endpoints_with(&["k"]).await).await;
    for (first, next) in
        [("GET /v1/groups/users/keys/k HTTP/1.1\r\nx: ", "y".to_owned()), ("", get("k", "").repeat(1_000))]
    {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all((get("k", "") + first).as_bytes()).await.unwrap();
        stream.read_u8().await.unwrap();
        tokio::time::pause();
        let send = async {
            while stream.write_all(next.as_bytes()).await.is_ok() {
                sleep(Duration::from_secs(1)).await;
            }
        };
        assert!(timeout(Duration::from_secs(3_600), send).await.is_ok(), "{first:?}");
        tokio::time::resume();
    }
}

/// Passes a value whose references can be counted to the router, as the fast path does with a large one.
struct LargeValues;

impl Hits for LargeValues {
    fn answer(&self, _: &mut Request<PeekedBody>) -> Poll<Option<Response<SmallBody>>> {
        Poll::Ready(None)
    }

    fn answer_plain(&self, _: &PlainRequest<'_>, _: &mut Responses) -> PlainOutcome {
        let mut extensions = Extensions::new();
        extensions.insert(Arc::new(()));
        PlainOutcome::Deferred(Handler::Router(extensions))
    }
}

/// Fails if a value stays in memory although its call has dropped it to stay within the budget.
#[tokio::test]
async fn the_connection_keeps_no_reference_to_a_value_that_it_passes_to_the_router() {
    let router = Router::new().fallback(|request: Request<Body>| async move {
        format!("references: {:?}", request.extensions().get::<Arc<()>>().map(Arc::strong_count))
    });
    let endpoints = Endpoints { router, hits: Some(Arc::new(LargeValues)), ..endpoints_with(&[]).await };
    let requests = get("k", "") + &get("k", CLOSE);
    let responses = exchange(serve(endpoints).await, &requests, usize::MAX).await;
    assert!(responses.contains("references: Some(1)"), "{responses}");
}
