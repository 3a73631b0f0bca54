//! A minimal HTTP client for servers on this machine.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, bail};

/// An upper bound for any request in the demo.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Sends a request and returns the body of the response.
///
/// # Errors
/// When the server does not respond, or answers with a status other than 2xx.
pub(crate) fn send(method: &str, address: &str, path: &str, body: &str) -> Result<String> {
    let request = || format!("{method} http://{address}{path}");
    let mut stream = TcpStream::connect(address).with_context(request)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let length = body.len();
    // With HTTP/1.0 the response is not chunked, and ends with the connection.
    write!(stream, "{method} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Length: {length}\r\n\r\n{body}")?;
    let mut response = String::new();
    stream.read_to_string(&mut response).with_context(request)?;
    let (head, body) = response.split_once("\r\n\r\n").with_context(request)?;
    if head.split_whitespace().nth(1).is_none_or(|status| !status.starts_with('2')) {
        bail!("{}: {}: {body}", request(), head.lines().next().unwrap_or_default());
    }
    Ok(body.to_owned())
}
