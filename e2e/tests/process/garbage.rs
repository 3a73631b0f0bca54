//! Random bytes at every port of a node, with and without TLS at its cluster port: it keeps running, and serves.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::http;
use groupcache_e2e::loader::ProcessLoader;
use groupcache_e2e::node::{Node, Nodes, unicode_configuration};
use groupcache_e2e::scenario::{Scenario, format_time};

/// A node closes an invalid connection right after its client does. The limit allows for busy machines, and is shorter
/// than the time after which the scenario itself would close the connection.
const CLOSE_LIMIT: Duration = Duration::from_secs(15);

/// Invalid protocol prefixes. Each is also sent in part, and the connection closed.
const GARBAGE: [&[u8]; 8] = [
    b"\0\xff\0\xff\0\xff\0\xff",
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

/// Sends all of [`GARBAGE`] to three ports of a node. Returns the longest time until a connection was closed.
fn send_garbage(node: &mut Node) -> Result<Duration> {
    let mut slowest = Duration::ZERO;
    for address in node.addresses() {
        for garbage in GARBAGE {
            for cut in [garbage.len(), garbage.len() / 2] {
                let started = Instant::now();
                http::send_bytes(address, &garbage[..cut])?;
                slowest = slowest.max(started.elapsed());
            }
        }
    }
    ensure!(node.process()?.is_running()?, "the node has exited");
    let response = node.get("U+1F980")?;
    ensure!(response.body == "CRAB", "{response:?}");
    ensure!(slowest < CLOSE_LIMIT, "a connection was closed only after {}", format_time(slowest));
    Ok(slowest)
}

/// Catches: a panic on a connection that crashes the process; a connection that is never closed.
#[test]
fn random_bytes_at_every_port_do_not_stop_a_node() {
    let scenario = Scenario::begin("garbage");
    let loader = ProcessLoader::start("garbage").unwrap();
    let mut plain = Nodes::start("garbage", 1, loader.address).unwrap();
    // With gossip, the cluster port has mutual TLS, as in a pod.
    let configuration = unicode_configuration(loader.address);
    let mut secured = Nodes::start_seed(&["--memory-limit", "512Mi"], "garbage_tls", &configuration).unwrap();

    let without_tls = send_garbage(&mut plain.nodes[0]).unwrap();
    let with_tls = send_garbage(&mut secured.nodes[0]).unwrap();

    scenario.end(&format!(
        "{} invalid byte sequences at three ports, each connection closed within {}; the nodes still serve",
        2 * GARBAGE.len(),
        format_time(without_tls.max(with_tls))
    ));
}
