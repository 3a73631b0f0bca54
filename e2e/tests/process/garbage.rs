//! Random bytes at every port of a node: it keeps running, and serves.

use std::time::{Duration, Instant};

use groupcache_e2e::http;
use groupcache_e2e::loader::ProcessLoader;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::{Scenario, format_time};

/// A node closes an invalid connection right after its client does. The limit allows for busy machines, and is shorter
/// than the time after which the scenario itself would close the connection.
const CLOSE_LIMIT: Duration = Duration::from_secs(15);

/// Invalid protocol prefixes. Each is also sent in part, and the connection closed.
const GARBAGE: [&[u8]; 7] = [
    b"\0\xff\0\xff\0\xff\0\xff\r\n\r\n",
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff",
    // A SETTINGS frame that claims 16 MiB.
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\x04\0\0\0\0\0",
    // A DATA frame on a stream that was never opened.
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0\0\0\x04\0\0\0\0\0\x01junk",
    b"\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03",
    b"GET / HTTP/9.9\r\n\r\n",
    b"POST /groupcache.v1.CacheService/Get HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999999999999999\r\n\r\n",
];

/// Catches: a panic on a connection that crashes the process; a connection that is never closed.
#[test]
fn random_bytes_at_every_port_do_not_stop_a_node() {
    let scenario = Scenario::begin("garbage");
    let loader = ProcessLoader::start("garbage").unwrap();
    let mut nodes = Nodes::start("garbage", 1, loader.address).unwrap();
    let node = &mut nodes.nodes[0];

    let mut sent = 0;
    let mut slowest = Duration::ZERO;
    for address in node.addresses() {
        for garbage in GARBAGE {
            for cut in [garbage.len(), garbage.len() / 2] {
                let started = Instant::now();
                http::send_bytes(address, &garbage[..cut]).unwrap();
                slowest = slowest.max(started.elapsed());
                sent += 1;
            }
        }
    }

    assert!(node.process().unwrap().is_running().unwrap(), "the node has exited");
    assert_eq!(node.get("U+1F980").unwrap().body, "CRAB");
    assert!(slowest < CLOSE_LIMIT, "a connection was closed only after {}", format_time(slowest));
    scenario.end(&format!(
        "{sent} invalid byte sequences at three ports, each connection closed within {}; the node still serves",
        format_time(slowest)
    ));
}
