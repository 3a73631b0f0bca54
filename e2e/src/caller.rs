//! An HTTP client that reuses its connection, as applications do.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};

/// The timeout for reading a response: longer than any deadline of a request.
const LIMIT: Duration = Duration::from_secs(35);
/// A connection to a node on this machine succeeds immediately or not at all. If the node's accept queue is full, the
/// kernel retries after one and after three seconds.
const CONNECT: Duration = Duration::from_secs(5);

/// The address of a node, shared by all of its callers. It changes when the node is replaced.
#[derive(Clone, Debug)]
pub struct Address(Arc<Mutex<SocketAddr>>);

impl Address {
    /// The current address.
    #[must_use]
    pub fn now(&self) -> SocketAddr {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets a new address; open connections stay.
    pub fn set(&self, address: SocketAddr) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = address;
    }
}

impl From<SocketAddr> for Address {
    fn from(address: SocketAddr) -> Self {
        Self(Arc::new(Mutex::new(address)))
    }
}

/// A connection to one node, which reconnects after an error.
#[derive(Debug)]
pub struct Caller {
    address: Address,
    /// Sent with every request, if set.
    token: Option<&'static str>,
    stream: Option<BufReader<TcpStream>>,
}

impl Caller {
    /// A caller of this node.
    #[must_use]
    pub fn of(address: impl Into<Address>) -> Self {
        Self::with_token(address, None)
    }

    /// A caller of this node that sends a token, if there is one.
    #[must_use]
    pub fn with_token(address: impl Into<Address>, token: Option<&'static str>) -> Self {
        Self { address: address.into(), token, stream: None }
    }

    /// Sends a request without a body and returns status and body; `time` is the limit for the response.
    ///
    /// # Errors
    /// When the node cannot be reached or the connection breaks.
    pub fn call(&mut self, method: &str, target: &str, time: Duration) -> Result<(u16, String)> {
        let response = self.exchange(method, target, time);
        if response.is_err() {
            self.stream = None;
        }
        response
    }

    fn exchange(&mut self, method: &str, target: &str, time: Duration) -> Result<(u16, String)> {
        let address = self.address.now();
        let stream = match &mut self.stream {
            Some(stream) => stream,
            none => {
                let stream = TcpStream::connect_timeout(&address, CONNECT)
                    .with_context(|| format!("connecting to {address}"))?;
                stream.set_nodelay(true)?;
                stream.set_read_timeout(Some(LIMIT))?;
                none.insert(BufReader::new(stream))
            }
        };
        let token = self.token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
        let head = format!(
            "{method} {target} HTTP/1.1\r\nHost: {address}\r\n{token}groupcache-timeout-ms: {}\r\n\r\n",
            time.as_millis()
        );
        stream.get_mut().write_all(head.as_bytes())?;
        let mut line = String::new();
        stream.read_line(&mut line)?;
        let status = line.split(' ').nth(1).and_then(|status| status.parse().ok());
        let status: u16 = status.with_context(|| format!("no status in {line:?}"))?;
        let mut length = 0;
        let mut closes = false;
        loop {
            line.clear();
            if stream.read_line(&mut line)? == 0 {
                bail!("the connection ended in the header of a response");
            }
            let text = line.trim().to_ascii_lowercase();
            if text.is_empty() {
                break;
            }
            if let Some(value) = text.strip_prefix("content-length:") {
                length = value.trim().parse()?;
            }
            closes |= text == "connection: close";
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body)?;
        if closes {
            self.stream = None;
        }
        Ok((status, String::from_utf8_lossy(&body).into_owned()))
    }
}
