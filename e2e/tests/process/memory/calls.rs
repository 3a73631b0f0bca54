//! Hundreds of clients with a hundred calls each: they wait for a slow key, or do not read their small responses.
//!
//! The node stays within its memory limit with about 50,000 such calls.
//!
//! Guarantee: P6.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use anyhow::{Result, ensure};
use groupcache_e2e::caller::Caller;
use groupcache_e2e::http2::{self, ALL_SENT};
use groupcache_e2e::scenario::{Scenario, format_count};
use groupcache_e2e::sized::SLOW_PREFIX;

use super::{GET_TIMEOUT, LIMIT, MAX_KIB, MIB, peak, start_node};

const CLIENTS: u32 = 400;
const CALLS: u32 = 128;
/// Just below the size at which a response counts against the memory budget.
const VALUE_BYTES: usize = 3_900;

/// Sends the requests, and waits until the node has received all of them.
fn send(node: SocketAddr, requests: &[u8]) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(node)?;
    stream.write_all(requests)?;
    stream.set_read_timeout(Some(GET_TIMEOUT))?;
    let mut received = Vec::new();
    let mut piece = vec![0; 64 << 10];
    while !received.windows(ALL_SENT.len()).any(|bytes| bytes == ALL_SENT) {
        let read = stream.read(&mut piece)?;
        ensure!(read > 0, "the node has closed the connection");
        received.drain(..received.len().saturating_sub(ALL_SENT.len()));
        received.extend_from_slice(&piece[..read]);
    }
    Ok(stream)
}

/// Catches: calls and small responses that no memory budget covers.
#[test]
fn a_node_stays_within_its_memory_with_fifty_thousand_calls() {
    let scenario = Scenario::begin("memory_calls");
    let mut nodes = start_node("memory_calls").unwrap();
    let address = nodes.nodes[0].addresses()[0];
    let mut caller = Caller::of(address);
    let mut get = |bytes: usize, key: &str| {
        let (status, value) =
            caller.call("GET", &format!("/v1/groups/sized/keys/{key}"), GET_TIMEOUT).unwrap();
        assert_eq!((status, value.len()), (200, bytes), "{value:.200}");
    };
    (0..200).for_each(|n| get(MIB, &format!("{MIB}-{n}")));
    let cached = format!("{VALUE_BYTES}-cached");
    get(VALUE_BYTES, &cached);
    let most = [cached.clone(), format!("{SLOW_PREFIX}{VALUE_BYTES}")].map(|key| {
        let requests = http2::calls("Get", &http2::get("sized", &key), CALLS);
        let mut clients = Vec::new();
        for n in 0..CLIENTS {
            clients.push(send(address, &requests).unwrap());
            // Other clients are served meanwhile.
            get(VALUE_BYTES, &cached);
            get(VALUE_BYTES, &format!("{VALUE_BYTES}-{key}-{n}"));
        }
        let most = peak(&mut nodes).unwrap();
        assert!(most <= MAX_KIB, "{most} KiB with calls for {key}");
        most / 1024
    });
    scenario.end(&format!(
        "of {LIMIT}: at most {} MiB with {} small responses that {CLIENTS} clients did not read, {} MiB with as many calls that waited for a load",
        most[0],
        format_count((CLIENTS * CALLS).into()),
        most[1]
    ));
}
