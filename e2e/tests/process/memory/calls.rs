//! Hundreds of clients with a hundred calls each: they wait for a slow key, or do not read their small responses.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use anyhow::{Result, ensure};
use groupcache_e2e::caller::Caller;
use groupcache_e2e::scenario::{Scenario, format_count};
use groupcache_e2e::sized::SLOW_PREFIX;

use super::{GET_TIMEOUT, LIMIT, MAX_KIB, MIB, peak, start_node};

const CLIENTS: u32 = 400;
const CALLS: u32 = 128;
/// Just below the size at which a response counts against the memory budget.
const VALUE_BYTES: usize = 3_900;

/// The frames of HTTP/2 that a client sends.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// The content of a ping, which the node sends back.
const ALL_SENT: &[u8; 8] = b"all sent";

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a payload is short").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn with_length(text: &str) -> Vec<u8> {
    [&[u8::try_from(text.len()).expect("a text is short")], text.as_bytes()].concat()
}

/// All bytes of a client: its Gets of one key over gRPC, and a ping. It never enlarges its flow-control window, as if
/// it read no response.
fn requests(key: &str) -> Vec<u8> {
    // POST, http and the names of further fields by their index in the table of RFC 7541.
    let headers = [
        &[0x83, 0x86, 0x04][..],
        &with_length("/groupcache.v1.CacheService/Get"),
        &[0x01],
        &with_length("node"),
        &[0x0f, 0x10],
        &with_length("application/grpc"),
        &[0x00],
        &with_length("te"),
        &with_length("trailers"),
    ]
    .concat();
    let message = [&[0x0a][..], &with_length("sized"), &[0x12], &with_length(key)].concat();
    let length = u32::try_from(message.len()).expect("a message is short").to_be_bytes();
    let message = [&[0], &length[..], &message].concat();
    let call = |n| {
        let stream = 2 * n + 1;
        [frame(HEADERS, END_HEADERS, stream, &headers), frame(DATA, END_STREAM, stream, &message)].concat()
    };
    let start = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(SETTINGS, 0, 0, &[])];
    let calls = start.into_iter().chain((0..CALLS).map(call)).chain([frame(PING, 0, 0, ALL_SENT)]);
    calls.collect::<Vec<_>>().concat()
}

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
        let requests = requests(&key);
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
