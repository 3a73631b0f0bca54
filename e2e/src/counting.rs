//! The checker's source: an HTTP loader that returns a counter for each key, read when the request arrives.

use std::collections::HashMap;
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Result, bail};
use serde_json::{Value, json};

use crate::{http, noise};

/// The running source, until the process ends. It has one thread per connection; nodes open few of them.
#[derive(Clone, Debug)]
pub struct CountingSource {
    /// The address of the loader: `http://<address>/{key}`.
    pub address: SocketAddr,
    shared: Arc<SourceState>,
}

#[derive(Debug)]
struct SourceState {
    counters: Mutex<HashMap<String, u64>>,
    loads: AtomicU64,
    /// The duration of a load, in milliseconds.
    delay_ms: AtomicU64,
    /// The minimum number of bytes in a response.
    width: AtomicUsize,
    has_tags: AtomicBool,
    mode: Mutex<SourceMode>,
}

/// How the source behaves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SourceMode {
    /// It responds after its delay.
    #[default]
    Healthy,
    /// It closes every connection without a response.
    Down,
    /// It sends a body that never ends, as fast as the client reads.
    Endless,
    /// It closes the connection in the middle of a response: alternately in the header, in a body of known length, and
    /// in a chunked body.
    Truncating,
}

impl CountingSource {
    /// Starts a source whose loads take `delay`.
    ///
    /// # Errors
    /// When no port is free.
    pub fn start(delay: Duration) -> Result<Self> {
        Self::start_at(Ipv4Addr::LOCALHOST.into(), delay)
    }

    /// Starts a source at an address of this machine.
    ///
    /// # Errors
    /// When no port is free.
    pub fn start_at(address: IpAddr, delay: Duration) -> Result<Self> {
        let shared = Arc::new(SourceState {
            counters: Mutex::default(),
            loads: AtomicU64::new(0),
            delay_ms: AtomicU64::new(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX)),
            width: AtomicUsize::new(0),
            has_tags: AtomicBool::new(false),
            mode: Mutex::default(),
        });
        let handler = Arc::clone(&shared);
        let address = http::serve(address, move |key, stream| handler.answer(key, stream))?;
        Ok(Self { address, shared })
    }

    /// The URL for a loader of the kind `http`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}/{{key}}", self.address)
    }

    /// The configuration of nodes whose group `counters` loads from here. With a short staleness bound, read leases
    /// expire within seconds.
    #[must_use]
    pub fn configuration(&self, staleness_bound: &str) -> Value {
        json!({
            "groups": [{"name": "counters", "loader": "source", "maxBytes": "16Mi", "hotPercent": 30}],
            "loaders": [{"name": "source", "http": {"url": self.url()}}],
            "purgeTimeout": "300ms",
            "stalenessBound": staleness_bound,
        })
    }

    /// Changes a key; returns its new counter.
    #[must_use]
    pub fn bump(&self, key: &str) -> u64 {
        let mut counters = self.shared.counters.lock().unwrap_or_else(PoisonError::into_inner);
        let counter = counters.entry(key.to_owned()).or_default();
        *counter += 1;
        *counter
    }

    /// Loads so far.
    #[must_use]
    pub fn loads(&self) -> u64 {
        self.shared.loads.load(Ordering::Relaxed)
    }

    /// Changes how the source behaves.
    pub fn set_mode(&self, mode: SourceMode) {
        *self.shared.mode.lock().unwrap_or_else(PoisonError::into_inner) = mode;
    }

    /// Sets the minimum number of bytes in a response. The counter is followed by a space and by text that does not
    /// compress, so that values fill a cache by their size.
    pub fn set_width(&self, bytes: usize) {
        self.shared.width.store(bytes, Ordering::Relaxed);
    }

    /// Gives every later value its key as a tag.
    pub fn enable_tags(&self) {
        self.shared.has_tags.store(true, Ordering::Relaxed);
    }

    /// Whether values have tags.
    #[must_use]
    pub fn has_tags(&self) -> bool {
        self.shared.has_tags.load(Ordering::Relaxed)
    }

    /// Sets the duration of a load.
    pub fn set_delay(&self, delay: Duration) {
        self.shared.delay_ms.store(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}

impl SourceState {
    fn answer(&self, key: &str, stream: &mut TcpStream) -> Result<()> {
        let load = self.loads.fetch_add(1, Ordering::Relaxed);
        let mode = *self.mode.lock().unwrap_or_else(PoisonError::into_inner);
        match mode {
            SourceMode::Healthy => {}
            SourceMode::Down => bail!("the source is down"),
            SourceMode::Endless => return endless(stream),
            SourceMode::Truncating => {
                stream.write_all(
                    TRUNCATED_RESPONSES[usize::try_from(load)? % TRUNCATED_RESPONSES.len()].as_bytes(),
                )?;
                bail!("the source aborts its response");
            }
        }
        let counter = {
            let counters = self.counters.lock().unwrap_or_else(PoisonError::into_inner);
            counters.get(key).copied().unwrap_or(0)
        };
        // This sleep is the delay that a test asked for.
        thread::sleep(Duration::from_millis(self.delay_ms.load(Ordering::Relaxed)));
        let mut body = counter.to_string();
        if let Some(padding) = self.width.load(Ordering::Relaxed).checked_sub(body.len() + 1) {
            body = format!("{body} {}", noise::text(noise::seed(key), padding));
        }
        let tag = if self.has_tags.load(Ordering::Relaxed) {
            format!("Cache-Tag: {key}\r\n")
        } else {
            String::new()
        };
        Ok(write!(stream, "HTTP/1.1 200 OK\r\n{tag}Content-Length: {}\r\n\r\n{body}", body.len())?)
    }
}

/// Truncated responses. A node that treated one of them as complete would return a wrong value.
const TRUNCATED_RESPONSES: [&str; 3] = [
    "HTTP/1.1 200 OK\r\nContent-Le",
    "HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\n1234",
    "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\n1234\r\n",
];

/// Sends until the client closes the connection.
fn endless(stream: &mut TcpStream) -> Result<()> {
    stream.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")?;
    let mut chunk = b"10000\r\n".to_vec();
    chunk.resize(chunk.len() + 0x10000, b'x');
    chunk.extend(b"\r\n");
    loop {
        stream.write_all(&chunk)?;
    }
}
