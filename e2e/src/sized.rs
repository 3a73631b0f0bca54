//! An HTTP loader whose keys contain the size of their values: `1048576-7` has one mebibyte.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::thread;
use std::time::Duration;

use anyhow::Result;

use crate::http;

/// The prefix of keys that take [`SLOW_TIME`] to load. The size follows the prefix.
pub const SLOW_PREFIX: &str = "slowly-";
/// The duration of a load of such a key.
pub const SLOW_TIME: Duration = Duration::from_secs(4);

/// Starts it; it runs until the process ends.
///
/// # Errors
/// When no port is free.
pub fn start() -> Result<SocketAddr> {
    http::serve(Ipv4Addr::LOCALHOST.into(), |key, stream| {
        let sized = key.strip_prefix(SLOW_PREFIX).unwrap_or(key);
        if sized.len() < key.len() {
            // This sleep is the delay that the key asks for.
            thread::sleep(SLOW_TIME);
        }
        let bytes = sized.split('-').next().and_then(|bytes| bytes.parse().ok()).unwrap_or_default();
        write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {bytes}\r\n\r\n")?;
        Ok(stream.write_all(&key.repeat(bytes / key.len() + 1).as_bytes()[..bytes])?)
    })
}
