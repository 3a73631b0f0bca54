//! Connections share a memory budget: idle ones are small, and those that do not fit are told so.

use std::time::Duration;

use groupcache_member::memory::Memory;
use groupcache_node::node::Node;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::http2::burst;
use crate::support::{Source, changed, http, metric, send_raw, start, value};
use crate::unread::{connect, over_http, start_with_memory};

const LIMIT: Duration = Duration::from_secs(60);

/// Opens HTTP/2 connections until one is refused. Returns the others, and the error.
async fn fill(node: &Node) -> (Vec<(impl Sized + use<>, JoinHandle<()>)>, hyper::Error) {
    let mut open = Vec::new();
    while open.len() < 400 {
        let (mut sender, ended) = connect(node.data).await;
        match sender.send_request(over_http("k")).await {
            Ok(_) => open.push((sender, ended)),
            Err(error) => return (open, error),
        }
    }
    panic!("no connection is refused");
}

async fn start_small() -> Node {
    start(changed("a", |member| member.memory = Memory::detect(Some(32 << 20), 75))).await
}

#[tokio::test]
async fn clients_that_do_not_fit_are_refused_in_their_protocol_and_peers_are_not() {
    let node = start_small().await;
    let (mut open, error) = fill(&node).await;
    // 15/16 of 8 MiB, at 40 KiB each. The last call may not have been released yet.
    assert!((191..=192).contains(&open.len()), "{}: {error:?}", open.len());
    let last = async {
        while open.len() < 192 {
            open.extend(fill(&node).await.0);
        }
    };
    timeout(LIMIT, last).await.expect("the last connection is refused");
    let refusal = send_raw(node.data, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    assert!(String::from_utf8_lossy(&refusal).contains("memory budget for connections"));
    let mut redis = Vec::new();
    let refusal = loop {
        let mut stream = TcpStream::connect(node.redis.unwrap()).await.unwrap();
        stream.write_all(b"PING\r\n").await.unwrap();
        if stream.read_u8().await.unwrap() == b'-' {
            let mut error = String::new();
            stream.read_to_string(&mut error).await.unwrap();
            break error;
        }
        redis.push(stream);
    };
    assert_eq!(refusal, "ERR max number of clients reached\r\n");
    assert!(http(node.data, "GET", "/", "").await.contains("retry-after: 1\r\n"));
    assert!(connect(node.cluster).await.0.send_request(over_http("k")).await.is_ok());

    drop((open, redis));
    let released = async { while metric(&node, "groupcache_connections_bytes").await > 0 {} };
    timeout(LIMIT, released).await.expect("memory is still charged");
}

#[tokio::test]
async fn idle_http2_connections_make_room_for_a_client_that_retries() {
    let node = start_small().await;
    let (_open, _) = fill(&node).await;
    tokio::time::pause();
    sleep(Duration::from_secs(11)).await;
    tokio::time::resume();
    let retry = async { while connect(node.data).await.0.send_request(over_http("k")).await.is_err() {} };
    timeout(LIMIT, retry).await.expect("idle connections keep their memory");
}

/// Fails if a connection keeps a buffer, or its state outgrows what it is charged.
#[test]
fn an_idle_connection_takes_no_more_than_its_charge() {
    const CONNECTIONS: i64 = 100;
    // The node runs on this thread, whose allocations are counted.
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let source = runtime.block_on(Source::start());
    source.put("k", &"v".repeat(3_900));
    let cluster = runtime.block_on(start_with_memory(&source, 1 << 30));
    let node = &cluster.nodes[0];
    runtime.block_on(value(node, "k"));
    let mut open = Vec::new();
    let requests = [
        (node.data, "GET /v1/groups/users/keys/k HTTP/1.1\r\nhost: x\r\n\r\n"),
        (node.redis.unwrap(), "GET k\r\n"),
    ];
    let sizes = requests.map(|(port, request)| {
        let connect_all = async {
            for _ in 0..CONNECTIONS {
                let mut stream = TcpStream::connect(port).await.unwrap();
                stream.write_all(request.repeat(10).as_bytes()).await.unwrap();
                stream.read_exact(&mut vec![0; 39_000]).await.unwrap();
                open.push(stream);
            }
            tokio::time::pause();
            sleep(Duration::from_secs(2)).await;
            tokio::time::resume();
        };
        allocation_counter::measure(|| runtime.block_on(connect_all)).bytes_current / CONNECTIONS
    });
    assert!(sizes.iter().all(|bytes| *bytes < 8 << 10), "{sizes:?}");
}

const MARKER: &str = "a value to count";

/// Opens an HTTP/2 connection, sends all Gets at once, and waits for their values.
async fn connect_with_burst(node: &Node, keys: &[String]) -> TcpStream {
    let mut stream = TcpStream::connect(node.data).await.unwrap();
    stream.write_all(&burst(keys)).await.unwrap();
    let mut received = Vec::new();
    while String::from_utf8_lossy(&received).matches(MARKER).count() < keys.len() {
        let read = timeout(LIMIT, stream.read_buf(&mut received)).await.unwrap().unwrap();
        assert!(read > 0, "the node has closed the connection");
    }
    stream
}

/// Fails if the tables of the HTTP/2 library grow without a charge.
#[test]
fn a_connection_takes_no_more_than_its_charge_after_a_burst_of_calls() {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let source = runtime.block_on(Source::start());
    source.put("k", MARKER);
    let cluster = runtime.block_on(start_with_memory(&source, 1 << 30));
    let node = &cluster.nodes[0];
    runtime.block_on(value(node, "k"));
    let keys = vec!["k".to_owned(); 128];
    let mut open = Vec::new();
    let connect_all = async {
        for _ in 0..30 {
            open.push(connect_with_burst(node, &keys).await);
        }
    };
    let allocated = allocation_counter::measure(|| runtime.block_on(connect_all)).bytes_current;
    let charged = runtime.block_on(metric(node, "groupcache_connections_bytes"));
    assert!(allocated.unsigned_abs() <= charged, "{allocated} bytes are charged as {charged}");
}
