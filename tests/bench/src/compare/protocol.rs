//! Writes requests and reads responses of HTTP, Redis and memcached.

use std::ops::Range;

use anyhow::{Context, bail, ensure};

use crate::keys;

/// The maximum number of headers in a response. All systems under test send fewer.
const MAX_HEADERS: usize = 32;

/// The buffer for responses: the largest has many keys.
const BUFFER: usize = 64 << 10;

/// A protocol of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    /// HTTP/1.1, with the part of the path before the key. The value is the end of the body.
    Http(&'static str),
    /// The Redis protocol.
    Redis,
    /// The Redis protocol, with values of this size; see [`large_value_byte`].
    RedisLarge { bytes: usize },
    /// Writes over the Redis protocol, with one-line replies. With `waits`, each is followed by a `WAIT` for one
    /// replica.
    RedisWrites { waits: bool },
    /// The text protocol of memcached.
    Memcached,
}

/// The name of a key in Redis, and at a node's Redis port.
pub(super) fn redis_key(index: usize) -> String {
    format!("{}:{}", keys::GROUP, keys::name(index))
}

impl Protocol {
    /// The size of a buffer for responses.
    pub(super) fn buffer_bytes(self) -> usize {
        BUFFER + if let Protocol::RedisLarge { bytes } = self { bytes } else { 0 }
    }

    /// One request for each of these keys, one after the other.
    pub(super) fn gets(self, indexes: &[u32]) -> Vec<u8> {
        let get = |index: &u32| {
            let index = *index as usize;
            match self {
                Protocol::Http(path) => {
                    format!("GET {path}{} HTTP/1.1\r\nHost: localhost\r\n\r\n", keys::name(index))
                }
                Protocol::Redis | Protocol::RedisLarge { .. } | Protocol::RedisWrites { .. } => {
                    command(&["GET", &redis_key(index)])
                }
                Protocol::Memcached => format!("get {}\r\n", keys::name(index)),
            }
        };
        indexes.iter().map(get).collect::<String>().into_bytes()
    }

    /// One Redis request for all of these keys.
    pub(super) fn redis_get_many(indexes: &[u32]) -> Vec<u8> {
        let keys: Vec<String> = indexes.iter().map(|index| redis_key(*index as usize)).collect();
        command(&std::iter::once("MGET").chain(keys.iter().map(String::as_str)).collect::<Vec<_>>())
            .into_bytes()
    }

    /// A Redis request that stores the value with this index under `key`.
    pub(super) fn redis_set(key: &str, index: usize) -> Vec<u8> {
        let head = format!("*3\r\n$3\r\nSET\r\n${}\r\n{key}\r\n${}\r\n", key.len(), keys::VALUE_BYTES);
        [head.as_bytes(), &keys::value(index), b"\r\n"].concat()
    }

    /// A request to store a key, and the expected response.
    pub(super) fn set(self, index: usize) -> anyhow::Result<(Vec<u8>, &'static [u8])> {
        let (head, response): (String, &[u8]) = match self {
            Protocol::Http(_) => bail!("HTTP servers load their values, and do not store any"),
            Protocol::RedisLarge { bytes } => {
                let value = String::from_utf8(vec![large_value_byte(index); bytes])?;
                return Ok((command(&["SET", &redis_key(index), &value]).into_bytes(), b"+OK\r\n"));
            }
            Protocol::Redis | Protocol::RedisWrites { .. } => {
                return Ok((Protocol::redis_set(&redis_key(index), index), b"+OK\r\n"));
            }
            Protocol::Memcached => {
                (format!("set {} 0 0 {}\r\n", keys::name(index), keys::VALUE_BYTES), b"STORED\r\n")
            }
        };
        Ok(([head.as_bytes(), &keys::value(index), b"\r\n"].concat(), response))
    }

    /// The range of the next value in the received bytes, and the start of the rest; `None` if the value is not
    /// complete yet.
    pub(super) fn value(self, arrived: &[u8]) -> anyhow::Result<Option<(Range<usize>, usize)>> {
        match self {
            Protocol::Http(_) => http(arrived),
            Protocol::Redis | Protocol::RedisLarge { .. } => redis(arrived),
            Protocol::RedisWrites { waits } => redis_write(arrived, waits),
            Protocol::Memcached => memcached(arrived),
        }
    }

    /// Whether this is the correct value or reply for the key with this index.
    pub(super) fn is_right(self, value: &[u8], index: usize) -> bool {
        match self {
            Protocol::RedisWrites { .. } => value == b"+OK" || value.starts_with(b":") || value == b"$-1",
            // Only a sample, because the client shares the cores with the server.
            Protocol::RedisLarge { bytes } => {
                value.len() == bytes
                    && value.iter().step_by(4096).all(|byte| *byte == large_value_byte(index))
            }
            _ => keys::is_value_of(value, index),
        }
    }
}

/// The letter that the large value of a key consists of.
fn large_value_byte(index: usize) -> u8 {
    b'a' + (index % 26) as u8
}

/// A Redis command.
pub(super) fn command(words: &[&str]) -> String {
    let words: Vec<String> = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{}", words.len(), words.concat())
}

/// The range of a value and the start of the rest, if the value and the bytes that must follow it have arrived.
fn complete_value(
    arrived: &[u8],
    begin: usize,
    length: usize,
    after: &[u8],
) -> Option<(Range<usize>, usize)> {
    let end = begin + length + after.len();
    (arrived.len() >= end).then_some((begin..begin + length, end))
}

fn http(arrived: &[u8]) -> anyhow::Result<Option<(Range<usize>, usize)>> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut response = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(head) = response.parse(arrived)? else { return Ok(None) };
    ensure!(response.code == Some(200), "a server answers with status {:?}", response.code);
    let length = response.headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-length"));
    let length = number(length.context("a response has no length")?.value)?;
    let begin = head + length.checked_sub(keys::VALUE_BYTES).context("a response is too short")?;
    Ok(complete_value(arrived, begin, keys::VALUE_BYTES, b""))
}

fn redis(arrived: &[u8]) -> anyhow::Result<Option<(Range<usize>, usize)>> {
    let Some(end) = line_end(arrived, 0) else { return Ok(None) };
    // The response to MGET begins with the number of values.
    let begin = if arrived[0] == b'*' { end + 2 } else { 0 };
    let Some(end) = line_end(arrived, begin) else { return Ok(None) };
    let length = arrived[begin..end].strip_prefix(b"$").filter(|length| !length.starts_with(b"-"));
    let length = length.with_context(|| {
        format!("expected a value, but the server sent {:?}", arrived[begin..end].escape_ascii().to_string())
    })?;
    Ok(complete_value(arrived, end + 2, number(length)?, b"\r\n"))
}

fn redis_write(arrived: &[u8], waits: bool) -> anyhow::Result<Option<(Range<usize>, usize)>> {
    let Some(reply) = line_end(arrived, 0) else { return Ok(None) };
    let Some(end) = (if waits { line_end(arrived, reply + 2) } else { Some(reply) }) else { return Ok(None) };
    ensure!(!waits || matches!(&arrived[reply + 2..end], b":1" | b":2"), "no replica acknowledged a write");
    Ok(Some((0..reply, end + 2)))
}

fn memcached(arrived: &[u8]) -> anyhow::Result<Option<(Range<usize>, usize)>> {
    let Some(end) = line_end(arrived, 0) else { return Ok(None) };
    let head = &arrived[..end];
    ensure!(
        head.starts_with(b"VALUE "),
        "expected a value, but the server sent {:?}",
        head.escape_ascii().to_string()
    );
    let length = head.rsplit(|byte| *byte == b' ').next().unwrap_or_default();
    Ok(complete_value(arrived, end + 2, number(length)?, b"\r\nEND\r\n"))
}

/// The end of the line that starts at `begin`.
fn line_end(arrived: &[u8], begin: usize) -> Option<usize> {
    let length = arrived.get(begin..)?.windows(2).position(|pair| pair == b"\r\n")?;
    Some(begin + length)
}

fn number(digits: &[u8]) -> anyhow::Result<usize> {
    std::str::from_utf8(digits)?.trim().parse().context("reading the length of a value")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_returned_when_it_is_complete() {
        let value = String::from_utf8(vec![b'v'; keys::VALUE_BYTES]).unwrap();
        let http = format!("HTTP/1.1 200 OK\r\ncontent-length: 102\r\n\r\n\nd{value}");
        let answers = [
            (Protocol::Http("/"), http),
            (Protocol::Redis, format!("$100\r\n{value}\r\n")),
            (Protocol::Redis, format!("*2\r\n$100\r\n{value}\r\n")),
            (Protocol::Memcached, format!("VALUE user:1 0 100\r\n{value}\r\nEND\r\n")),
        ];
        for (protocol, answer) in answers {
            let total = answer.len();
            let arrived = [answer.as_bytes(), b"HT"].concat();
            let (found, rest) = protocol.value(&arrived).unwrap().unwrap();
            assert_eq!((&arrived[found], rest), (value.as_bytes(), total), "{protocol:?}");
            for length in 0..total {
                assert_eq!(protocol.value(&arrived[..length]).unwrap(), None, "{protocol:?} {length}");
            }
        }
    }

    #[test]
    fn a_response_without_a_value_is_an_error() {
        assert!(Protocol::Http("/").value(b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n").is_err());
        for answer in [b"$-1\r\n".as_slice(), b"-ERR no\r\n", b"*1\r\n$-1\r\n"] {
            assert!(Protocol::Redis.value(answer).is_err());
        }
        assert!(Protocol::Memcached.value(b"END\r\n").is_err());
    }
}
