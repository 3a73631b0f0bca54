//! The HTTP client of the scenarios, and a minimal server for their loaders.
//!
//! A client library would retry requests and replace connections, and so hide the failures that scenarios count.

use std::io::{BufRead, BufReader, Lines, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::client_secret;

/// The timeout for connecting, and for each read.
const LIMIT: Duration = Duration::from_secs(30);

/// The header of a request that has its own connection.
const CLOSE: &str = "Connection: close\r\n";

/// More headers than any server of the scenarios sends.
const MAX_HEADERS: usize = 64;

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
    send_within(method, address, target, body, LIMIT)
}

/// A request whose response is not read yet.
#[derive(Debug)]
pub struct Call(Connection);

impl Call {
    /// Sends a request without a body. `headers` are complete lines.
    ///
    /// # Errors
    /// When there is no connection.
    pub fn begin(method: &str, address: SocketAddr, target: &str, headers: &str) -> Result<Self> {
        let mut connection = Connection::open(address, LIMIT, LIMIT)?;
        connection.send(method, target, &format!("{CLOSE}{headers}"), "")?;
        Ok(Call(connection))
    }

    /// Waits for the response.
    ///
    /// # Errors
    /// When there is no HTTP response.
    pub fn finish(mut self) -> Result<Response> {
        self.0.receive()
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
    let response = Connection::open(address, limit, limit).and_then(|mut connection| {
        connection.send(method, target, CLOSE, body)?;
        connection.receive()
    });
    response.with_context(|| format!("{method} {address}{target}"))
}

/// Sends these bytes, which need not be valid HTTP, and returns the response.
///
/// # Errors
/// When there is no connection.
pub fn send_bytes(address: SocketAddr, bytes: &[u8]) -> Result<Vec<u8>> {
    let mut stream = Connection::open(address, LIMIT, LIMIT)?.stream.into_inner();
    // A server that rejects the first bytes may close before all of them have arrived.
    stream.write_all(bytes).ok();
    stream.shutdown(Shutdown::Write).ok();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).ok();
    Ok(answer)
}

/// An HTTP/1.1 connection with one request at a time.
#[derive(Debug)]
pub(crate) struct Connection {
    address: SocketAddr,
    stream: BufReader<TcpStream>,
    /// True if the last request was a HEAD, whose response has a length but no body.
    is_head: bool,
    /// The names and values of the last response's headers.
    headers: Vec<(String, String)>,
}

impl Connection {
    pub(crate) fn open(address: SocketAddr, connect_limit: Duration, read_limit: Duration) -> Result<Self> {
        let stream = TcpStream::connect_timeout(&address, connect_limit)
            .with_context(|| format!("connecting to {address}"))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(read_limit))?;
        Ok(Self { address, stream: BufReader::new(stream), is_head: false, headers: Vec::new() })
    }

    /// True if the server has announced that it closes the connection.
    pub(crate) fn is_closing(&self) -> bool {
        self.header("connection").is_some_and(|value| value.eq_ignore_ascii_case("close"))
    }

    /// A header of the last response.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let (_, value) = self.headers.iter().find(|(found, _)| found.eq_ignore_ascii_case(name))?;
        Some(value)
    }

    /// `headers` are complete lines. Unless they have a token, that of the scenario is added.
    pub(crate) fn send(&mut self, method: &str, target: &str, headers: &str, body: &str) -> Result<()> {
        self.is_head = method == "HEAD";
        let host = self.address;
        let has_body = !body.is_empty() || matches!(method, "PUT" | "POST");
        let length = if has_body { format!("Content-Length: {}\r\n", body.len()) } else { String::new() };
        let token = match client_secret::token() {
            Some(token) if !headers.contains("Authorization:") => {
                format!("Authorization: Bearer {token}\r\n")
            }
            _ => String::new(),
        };
        let request =
            format!("{method} {target} HTTP/1.1\r\nHost: {host}\r\n{token}{headers}{length}\r\n{body}");
        Ok(self.stream.get_mut().write_all(request.as_bytes())?)
    }

    pub(crate) fn receive(&mut self) -> Result<Response> {
        let head = self.read_through(b"\r\n\r\n")?;
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut parsed = httparse::Response::new(&mut headers);
        parsed.parse(&head).with_context(|| format!("no HTTP response: {}", head.escape_ascii()))?;
        let status = parsed.code.context("the response has no status")?;
        self.headers = parsed
            .headers
            .iter()
            .map(|header| (header.name.to_owned(), String::from_utf8_lossy(header.value).into_owned()))
            .collect();
        let body = if self.is_head || matches!(status, 204 | 304) {
            Vec::new()
        } else if self.header("transfer-encoding").is_some() {
            self.read_chunks()?
        } else if let Some(length) = self.header("content-length") {
            let length = length.parse()?;
            self.read_bytes(length)?
        } else {
            let mut rest = Vec::new();
            self.stream.read_to_end(&mut rest)?;
            rest
        };
        Ok(Response { status, body: String::from_utf8_lossy(&body).into_owned() })
    }

    fn read_chunks(&mut self) -> Result<Vec<u8>> {
        let mut body = Vec::new();
        loop {
            let line = self.read_through(b"\r\n")?;
            let Ok(httparse::Status::Complete((_, length))) = httparse::parse_chunk_size(&line) else {
                bail!("invalid chunk size: {}", line.escape_ascii());
            };
            body.extend(self.read_bytes(length.try_into()?)?);
            self.read_through(b"\r\n")?;
            if length == 0 {
                return Ok(body);
            }
        }
    }

    /// Reads lines until they end with `end`.
    fn read_through(&mut self, end: &[u8]) -> Result<Vec<u8>> {
        let mut lines = Vec::new();
        while !lines.ends_with(end) {
            let read = self.stream.read_until(b'\n', &mut lines)?;
            ensure!(read > 0, "the connection ended after \"{}\"", lines.escape_ascii());
        }
        Ok(lines)
    }

    fn read_bytes(&mut self, length: usize) -> Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.stream.read_exact(&mut bytes)?;
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn a_connection_finds_the_end_of_each_kind_of_response() {
        let address = serve(Ipv4Addr::LOCALHOST.into(), |path, stream| {
            let response = match path {
                "chunks" => "200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n",
                "empty" => "204 No Content\r\n\r\n",
                _ => "404 Not Found\r\nConnection: close\r\nContent-Length: 2\r\n\r\nno",
            };
            Ok(write!(stream, "HTTP/1.1 {response}")?)
        });
        let mut connection = Connection::open(address.unwrap(), LIMIT, LIMIT).unwrap();

        for (target, status, body) in [("/chunks", 200, "abc"), ("/empty", 204, ""), ("/last", 404, "no")] {
            assert!(!connection.is_closing());
            connection.send("GET", target, "", "").unwrap();
            assert_eq!(connection.receive().unwrap(), Response { status, body: body.to_owned() });
        }
        assert!(connection.is_closing());
    }
}
