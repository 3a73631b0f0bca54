//! HTTP loaders, tested with a server that logs each request and whose response depends on the key.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use groupcache_member::memory::Memory;
use groupcache_proto::cache::{GetRequest, get_response};
use parking_lot::Mutex;
use proptest::prelude::*;
use proptest::test_runner::{Config as Cases, TestRunner};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tonic::Code;

use crate::edit_settings::EditSettings;
use crate::support::{Cluster, changed, client, get, start, with_http_loader};

/// An HTTP server whose values are the decoded keys. Keys with `!` get special responses.
struct WebServer {
    url: String,
    /// The head of each request.
    heads: Arc<Mutex<Vec<String>>>,
}

async fn start_web_server() -> WebServer {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let heads: Arc<Mutex<Vec<String>>> = Arc::default();
    let log = Arc::clone(&heads);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let log = Arc::clone(&log);
            tokio::spawn(async move {
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    let Ok(byte) = stream.read_u8().await else { return };
                    head.push(byte);
                }
                let head = String::from_utf8(head).unwrap();
                let target = head.split(' ').nth(1).unwrap().to_owned();
                log.lock().push(head);
                // Each connection ends with its first response, which must say so.
                let response = response(&target);
                let at = response.iter().position(|byte| *byte == b'\n').unwrap() + 1;
                let response = [&response[..at], b"connection: close\r\n", &response[at..]].concat();
                let _ = stream.write_all(&response).await;
            });
        }
    });
    WebServer { url: format!("http://{address}/v/{{key}}/end"), heads }
}

fn response(target: &str) -> Vec<u8> {
    let segments: Vec<_> = target.split('/').collect();
    assert_eq!((segments.len(), segments[1], segments[3]), (4, "v", "end"), "{target}");
    let key: Vec<u8> = percent_encoding::percent_decode_str(segments[2]).collect();
    let special: HashMap<&[u8], &str> = HashMap::from([
        (&b"!absent"[..], "HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n"),
        (b"!moved", "HTTP/1.1 302 Found\r\nlocation: http://127.0.0.1:1/\r\ncontent-length: 0\r\n\r\n"),
        (b"!broken", "HTTP/1.1 500 Oops\r\ncontent-length: 9\r\n\r\nno\ncoffee"),
        (b"!once", "HTTP/1.1 200 OK\r\ncache-control: no-store\r\ncontent-length: 4\r\n\r\nonce"),
        (b"!aged", "HTTP/1.1 200 OK\r\nage: 50\r\ncontent-length: 3\r\n\r\nold"),
        (b"!huge", "HTTP/1.1 200 OK\r\ncontent-length: 99999999\r\n\r\n"),
        (b"!cut", "HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nhalf"),
        (b"!zipped", "HTTP/1.1 200 OK\r\ncontent-encoding: gzip\r\ncontent-length: 1\r\n\r\nx"),
    ]);
    if let Some(status) = key.strip_prefix(b"!refused-") {
        return [b"HTTP/1.1 ", status, b" No\r\ncontent-length: 0\r\n\r\n"].concat();
    }
    if key == b"!endless" {
        let mut body = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n".to_vec();
        for _ in 0..10 {
            body.extend_from_slice(b"100000\r\n");
            body.extend_from_slice(&vec![b'x'; 1 << 20]);
            body.extend_from_slice(b"\r\n");
        }
        return body;
    }
    if key == b"!grows" {
        let part = [&b"C0000\r\n"[..], &vec![b'x'; 768 << 10], b"\r\n"].concat();
        return [&b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n"[..], &part, &part, b"0\r\n\r\n"]
            .concat();
    }
    match special.get(&key[..]) {
        Some(response) => response.as_bytes().to_vec(),
        None => {
            [format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", key.len()).as_bytes(), &key].concat()
        }
    }
}

/// A configuration with an HTTP loader.

#[tokio::test]
async fn each_response_of_the_loader_gets_its_result() {
    let web = start_web_server().await;
    let cluster = Cluster::start(1, with_http_loader(&web.url)).await;
    let mut client = client(&cluster.nodes[0]).await;
    let absent = client.get(get("!absent")).await.unwrap().into_inner();
    assert!(matches!(absent.outcome, Some(get_response::Outcome::NotFound(_))), "{absent:?}");
    for (key, message) in [
        ("!moved", "loader source: it answered 302 Found"),
        ("!broken", "no coffee"),
        ("!huge", "larger than 8388608 bytes"),
        ("!endless", "larger than 8388608 bytes"),
        ("!cut", "the connection closed early"),
        ("!zipped", "compressed"),
    ] {
        let status = client.get(get(key)).await.unwrap_err();
        let codes = [Code::Unknown, Code::Unavailable, Code::FailedPrecondition];
        assert!(codes.contains(&status.code()), "{key}: {status:?}");
        assert!(status.message().contains(message), "{key}: {status:?}");
    }
    let before = web.heads.lock().len();
    for _ in 0..2 {
        client.get(get("!once")).await.unwrap();
        client.get(get("often")).await.unwrap();
    }
    // A value with no-store is returned but not cached, the other one is cached.
    assert_eq!(web.heads.lock().len() - before, 3);
    for head in web.heads.lock().iter().map(|head| head.to_lowercase()) {
        assert!(head.contains("cache-control: no-cache"), "{head}");
        // The remaining time of ten seconds, less a margin.
        let timeout = head.split("groupcache-timeout-ms: ").nth(1).and_then(|rest| rest.lines().next());
        let timeout: u64 = timeout.and_then(|millis| millis.parse().ok()).expect("a request has a timeout");
        assert!(timeout > 5_000 && timeout < 10_000, "{timeout}");
    }
}

/// Fails if a load waits for more memory without giving back what it has reserved. It then waits for itself, and all
/// other loads wait behind it.
#[tokio::test]
async fn a_value_that_exceeds_its_first_reservation_of_memory_is_returned() {
    let web = start_web_server().await;
    // Loads may use 6 MB. That is less than the first reservation and the rest of the largest value together.
    let node = start(changed("a", |member| member.memory = Memory::detect(Some(96 << 20), 75))).await;
    let cluster = Cluster { nodes: vec![node], configuration: with_http_loader(&web.url) };
    let pushed = cluster.snapshot(groupcache_ring::Version::new(1, 1));
    assert_eq!(crate::support::apply(&cluster.nodes[0], pushed).await.faults, Vec::<String>::new());
    let mut client = client(&cluster.nodes[0]).await;
    let answer = client.get(get("!grows")).await.unwrap().into_inner();
    assert_eq!(crate::support::text(&answer).len(), 1536 << 10);
}

/// Fails if the node retries a load whose connection was new. A source that is about to fail would get every load
/// twice.
#[tokio::test]
async fn a_load_whose_new_connection_is_closed_fails_without_a_retry() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/{{key}}", listener.local_addr().unwrap());
    let requests = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&requests);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                let Ok(byte) = stream.read_u8().await else { break };
                head.push(byte);
            }
            count.fetch_add(1, Ordering::Relaxed);
        }
    });
    let cluster = Cluster::start(1, with_http_loader(&url)).await;
    let status = client(&cluster.nodes[0]).await.get(get("k")).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    assert_eq!(requests.load(Ordering::Relaxed), 1);
}

#[test]
fn keys_of_any_bytes_reach_the_loader_unchanged() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let (_cluster, client, http_address) = runtime.block_on(async {
        let cluster = Cluster::start(2, with_http_loader(&start_web_server().await.url)).await;
        let client = client(&cluster.nodes[0]).await;
        let http_address = cluster.nodes[1].data;
        (cluster, client, http_address)
    });
    let mut runner = TestRunner::new(Cases { failure_persistence: None, ..Cases::with_cases(64) });
    let keys = proptest::collection::vec(any::<u8>(), 1..100).prop_filter("special", |key| {
        let mut parts = key.split(|byte| matches!(byte, b'/' | b'\\'));
        key[0] != b'!' && !parts.any(|part| matches!(part, b"." | b".."))
    });
    runner
        .run(&keys, |key| {
            let mut client = client.clone();
            let request = GetRequest { group: "users".into(), key: key.clone().into(), ..Default::default() };
            let answer = runtime.block_on(client.get(request)).unwrap().into_inner();
            prop_assert_eq!(answer.outcome, Some(get_response::Outcome::Value(key.clone().into())));

            let path = percent_encoding::percent_encode(&key, percent_encoding::NON_ALPHANUMERIC);
            let request =
                format!("GET /v1/groups/users/keys/{path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
            let answer = runtime.block_on(crate::support::send_raw(http_address, request.as_bytes()));
            prop_assert!(answer.ends_with(&[b"\r\n\r\n", &key[..]].concat()));
            Ok(())
        })
        .unwrap();
}

/// Fails if the `Age` of a response does not shorten the TTL.
#[tokio::test]
async fn the_age_of_a_loaded_value_is_subtracted_from_its_ttl() {
    let web = start_web_server().await;
    let mut configuration = with_http_loader(&web.url);
    configuration.set_group("ttlSeconds", 60);
    let cluster = Cluster::start(1, configuration).await;
    let mut client = client(&cluster.nodes[0]).await;
    for (key, max_ttl) in [("new", 60_000), ("!aged", 10_000)] {
        let ttl = client.get(get(key)).await.unwrap().into_inner().ttl_remaining_ms.unwrap();
        assert!(ttl <= max_ttl && ttl > max_ttl / 2, "{key} lives for another {ttl} ms");
    }
}

/// Fails if the circuit breaker counts the rejection of a key as a failure of the source.
#[tokio::test]
async fn rejected_keys_do_not_open_the_circuit_breaker() {
    let web = start_web_server().await;
    let cluster = Cluster::start(1, with_http_loader(&web.url)).await;
    let mut client = client(&cluster.nodes[0]).await;
    for status in [400, 403, 301, 422] {
        for _ in 0..25 {
            let refused = client.get(get(format!("!refused-{status}"))).await.unwrap_err();
            assert!(refused.message().contains(&format!("it answered {status}")), "{refused:?}");
        }
    }
    client.get(get("another")).await.unwrap();
}
