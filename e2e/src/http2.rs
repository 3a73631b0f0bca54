//! The bytes of minimal gRPC clients. They never enlarge a flow-control window, as if they read no response.

pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The frames that a client sends, and their flags.
pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const SETTINGS: u8 = 4;
pub(crate) const PING: u8 = 6;
pub(crate) const ACK: u8 = 1;
const END_STREAM: u8 = 1;
pub(crate) const END_HEADERS: u8 = 4;

/// The content of a ping, which the node sends back.
pub const ALL_SENT: &[u8; 8] = b"all sent";

/// All bytes of a client: `count` calls of a method of the cache, each with this message, and a ping.
#[must_use]
pub fn calls(method: &str, message: &[u8], count: u32) -> Vec<u8> {
    client(method, message, count, END_STREAM)
}

/// All bytes of a client that sends one message on a stream, and leaves it open.
#[must_use]
pub fn open_stream(method: &str, message: &[u8]) -> Vec<u8> {
    client(method, message, 1, 0)
}

/// What such a client may send once it has the node's settings: this message on each of so many further streams, until
/// their windows are nearly full.
#[must_use]
pub fn fill_windows(method: &str, message: &[u8], streams: u32) -> Vec<u8> {
    let mut bytes = frame(SETTINGS, ACK, 0, &[]);
    for stream in (1..=streams).map(|n| 2 * n + 1) {
        bytes.extend(frame(HEADERS, END_HEADERS, stream, &headers(&format!("CacheService/{method}"))));
        let more = frame(DATA, 0, stream, &with_prefix(message));
        bytes.extend(more.repeat(60_000 / more.len()));
    }
    bytes
}

pub(crate) fn with_prefix(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("a message is short").to_be_bytes();
    [&[0], &length[..], message].concat()
}

fn client(method: &str, message: &[u8], count: u32, data_flags: u8) -> Vec<u8> {
    let headers = headers(&format!("CacheService/{method}"));
    let message = with_prefix(message);
    let call = |n| {
        let stream = 2 * n + 1;
        [frame(HEADERS, END_HEADERS, stream, &headers), frame(DATA, data_flags, stream, &message)].concat()
    };
    let start = [PREFACE.to_vec(), frame(SETTINGS, 0, 0, &[])];
    let calls = start.into_iter().chain((0..count).map(call)).chain([frame(PING, 0, 0, ALL_SENT)]);
    calls.collect::<Vec<_>>().concat()
}

/// The headers of a call of `Service/Method`.
pub(crate) fn headers(method: &str) -> Vec<u8> {
    // POST, http and the names of further fields by their index in the table of RFC 7541.
    [
        &[0x83, 0x86, 0x04][..],
        &with_length(format!("/groupcache.v1.{method}")),
        &[0x01],
        &with_length("node"),
        &[0x0f, 0x10],
        &with_length("application/grpc"),
        &[0x00],
        &with_length("te"),
        &with_length("trailers"),
    ]
    .concat()
}

/// A `GetRequest`.
#[must_use]
pub fn get(group: &str, key: &str) -> Vec<u8> {
    [field(1, group), field(2, key)].concat()
}

/// A `BatchRequest` with `count` Gets of one key.
#[must_use]
pub fn batch(group: &str, key: &str, count: usize) -> Vec<u8> {
    field(1, [field(1, group), field(2, field(3, key))].concat()).repeat(count)
}

/// A length-delimited field of a protobuf message.
pub(crate) fn field(number: u8, content: impl AsRef<[u8]>) -> Vec<u8> {
    let content = content.as_ref();
    [&[(number << 3) | 2][..], &varint(content.len() as u64), content].concat()
}

pub(crate) fn varint(mut value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}

fn with_length(content: impl AsRef<[u8]>) -> Vec<u8> {
    let content = content.as_ref();
    assert!(content.len() < 127, "the length needs more than one byte");
    [&[content.len() as u8], content].concat()
}

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a payload is short").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}
