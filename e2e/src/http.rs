//! A minimal HTTP client for scenarios, with one request per connection, and a minimal server for their loaders.

use std::io::{BufRead, BufReader, Lines, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};

/// The timeout for connecting, and for each read.
const LIMIT: Duration = Duration::from_secs(30);

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The body.
    pub body: String,
}

/// Starts a server with one thread per connection, which runs until the process ends. `answer` gets the path of each
/// request, without the first slash, and the stream for its response. An error closes the connection.
///
/// # Errors
/// When no port is free.
pub(crate) fn serve(
    address: IpAddr,
    answer: impl Fn(&str, &mut TcpStream) -> Result<()> + Send + Sync + 'static,
) -> Result<SocketAddr> {
    let listener = TcpListener::bind((address, 0)).context("a port for the source")?;
    let address = listener.local_addr()?;
    let answer = Arc::new(answer);
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let answer = Arc::clone(&answer);
            thread::spawn(move || -> Result<()> {
                stream.set_nodelay(true)?;
                let mut answers = stream.try_clone()?;
                let mut lines = BufReader::new(stream).lines();
                while let Some(path) = next_path(&mut lines)? {
                    answer(&path, &mut answers)?;
                }
                Ok(())
            });
        }
    });
    Ok(address)
}

/// The path of the next request, which has no body; `None` when the client has closed the connection.
fn next_path(lines: &mut Lines<BufReader<TcpStream>>) -> Result<Option<String>> {
    let Some(request) = lines.next().transpose()? else { return Ok(None) };
    // An empty line ends the header.
    for line in lines.by_ref() {
        if line?.is_empty() {
            break;
        }
    }
    Ok(Some(request.split(' ').nth(1).unwrap_or_default().trim_start_matches('/').to_owned()))
}

/// Sends a request without a body.
///
/// # Errors
/// When there is no connection or no HTTP response.
pub fn send(method: &str, address: SocketAddr, target: &str) -> Result<Response> {
    send_body(method, address, target, "")
}

/// Sends a request.
///
/// # Errors
/// When there is no connection or no HTTP response.
pub fn send_body(method: &str, address: SocketAddr, target: &str, body: &str) -> Result<Response> {
    let what = || format!("{method} {address}{target}");
    start(method, address, target, ("", body), LIMIT)
        .and_then(|stream| Call(stream).finish())
        .with_context(what)
}

/// A request whose response is not read yet.
#[derive(Debug)]
pub struct Call(TcpStream);

impl Call {
    /// Sends a request without a body. `headers` are complete lines.
    ///
    /// # Errors
    /// When there is no connection.
    pub fn begin(method: &str, address: SocketAddr, target: &str, headers: &str) -> Result<Self> {
        start(method, address, target, (headers, ""), LIMIT).map(Call)
    }

    /// Waits for the response.
    ///
    /// # Errors
    /// When there is no HTTP response.
    pub fn finish(mut self) -> Result<Response> {
        let mut answer = Vec::new();
        // The bytes before a reset count as the response.
        self.0.read_to_end(&mut answer).ok();
        parse(&answer)
    }
}

/// Sends a GET that must be answered within `limit`.
///
/// # Errors
/// When there is no connection or no complete response by then.
pub fn get_within(address: SocketAddr, target: &str, limit: Duration) -> Result<Response> {
    send_within("GET", address, target, "", limit)
}

/// Sends a request that must be answered within `limit`. Otherwise the connection is closed.
///
/// # Errors
/// When there is no connection or no complete response by then.
pub fn send_within(
    method: &str,
    address: SocketAddr,
    target: &str,
    body: &str,
    limit: Duration,
) -> Result<Response> {
    let mut answer = Vec::new();
    start(method, address, target, ("", body), limit)?.read_to_end(&mut answer)?;
    parse(&answer).with_context(|| format!("{method} {address}{target}"))
}

/// Sends these bytes, which need not be valid HTTP, and returns the response.
///
/// # Errors
/// When there is no connection.
pub fn send_bytes(address: SocketAddr, bytes: &[u8]) -> Result<Vec<u8>> {
    let mut stream = connect(address, LIMIT)?;
    // A server that rejects the first bytes may close before all of them have arrived.
    stream.write_all(bytes).ok();
    stream.shutdown(Shutdown::Write).ok();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).ok();
    Ok(answer)
}

fn connect(address: SocketAddr, limit: Duration) -> Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, limit)?;
    stream.set_read_timeout(Some(limit))?;
    Ok(stream)
}

/// Sends a request on a new connection. With HTTP/1.0 the response is not chunked, and ends with the connection.
fn start(
    method: &str,
    address: SocketAddr,
    target: &str,
    (headers, body): (&str, &str),
    limit: Duration,
) -> Result<TcpStream> {
    let mut stream = connect(address, limit)?;
    let length = body.len();
    let request = format!(
        "{method} {target} HTTP/1.0\r\nHost: {address}\r\n{headers}Content-Length: {length}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes())?;
    Ok(stream)
}

fn parse(answer: &[u8]) -> Result<Response> {
    let text = String::from_utf8_lossy(answer);
    let (headers, body) =
        text.split_once("\r\n\r\n").with_context(|| format!("no HTTP response: {text:?}"))?;
    let status = headers.split_whitespace().nth(1).and_then(|status| status.parse().ok());
    let status = status.with_context(|| format!("no status in {headers:?}"))?;
    Ok(Response { status, body: body.to_owned() })
}
