//! An HTTP loader that returns each key as its value; it has no key `none`, and fails for `fail`.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};

use anyhow::Result;

use crate::http;

/// Starts it; it runs until the process ends.
///
/// # Errors
/// When no port is free.
pub fn start() -> Result<SocketAddr> {
    http::serve(Ipv4Addr::LOCALHOST.into(), |key, stream| {
        let status = match key {
            "none" => "404 Not Found",
            "fail" => "500 Internal Server Error",
            _ => "200 OK",
        };
        Ok(write!(stream, "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{key}", key.len())?)
    })
}
