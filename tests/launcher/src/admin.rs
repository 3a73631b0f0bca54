//! Requests to the admin port of a node.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

/// The timeout for connecting, and for each read.
const LIMIT: Duration = Duration::from_secs(30);

/// The body of a page. This blocks, so the node must not run on the caller's thread.
///
/// # Errors
/// When the node does not respond with status 200.
pub fn get(address: SocketAddr, path: &str) -> Result<String> {
    let mut stream =
        TcpStream::connect_timeout(&address, LIMIT).with_context(|| format!("connecting to {address}"))?;
    stream.set_read_timeout(Some(LIMIT))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response).with_context(|| format!("GET {path} at {address}"))?;
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    ensure!(head.split(' ').nth(1) == Some("200"), "GET {path} at {address}: {response}");
    Ok(body.to_owned())
}
