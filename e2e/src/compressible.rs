//! An HTTP loader whose keys say how large their values are and how well they compress, and that can be made to hang.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, LazyLock, RwLock, RwLockWriteGuard};

use anyhow::{Context, Result};

use crate::{http, noise};

/// The suffix of keys whose values expire after 3 s. The others live for an hour.
pub const SHORT_LIVED: &str = "-short";

/// Values are made of parts of this. It is so long that they rarely overlap.
static NOISE: LazyLock<String> = LazyLock::new(|| noise::text(0, 8 << 20));

/// The source. It runs until the process ends.
#[derive(Debug)]
pub struct CompressibleSource {
    /// Where it listens.
    pub address: SocketAddr,
    gate: Arc<RwLock<()>>,
}

impl CompressibleSource {
    /// Starts it.
    ///
    /// # Errors
    /// When no port is free.
    pub fn start() -> Result<Self> {
        let gate = Arc::<RwLock<()>>::default();
        let shared = Arc::clone(&gate);
        let address = http::serve(Ipv4Addr::LOCALHOST.into(), move |key, stream| {
            drop(shared.read());
            let value = value(key)?;
            let ttl = if key.ends_with(SHORT_LIVED) { 3 } else { 3600 };
            let headers =
                format!("ETag: \"{key}\"\r\nCache-Control: max-age={ttl}\r\nContent-Length: {}", value.len());
            write!(stream, "HTTP/1.1 200 OK\r\n{headers}\r\n\r\n{value}")?;
            Ok(())
        })?;
        Ok(CompressibleSource { address, gate })
    }

    /// No request is answered until the result is dropped.
    ///
    /// # Panics
    /// If a thread has panicked while the source hung.
    pub fn hang(&self) -> RwLockWriteGuard<'_, ()> {
        self.gate.write().expect("no thread has panicked")
    }
}

/// The key of a value of this size that compresses by about this ratio.
#[must_use]
pub fn key(bytes: usize, ratio: usize, number: u64) -> String {
    format!("{bytes}-{ratio}-{number}")
}

/// The value of such a key: one line of ASCII.
///
/// # Errors
/// If it is another key.
pub fn value(key: &str) -> Result<String> {
    let mut parts = key.split('-');
    let bytes: usize = parts.next().context("a size")?.parse()?;
    let ratio: usize = parts.next().context("a ratio")?.parse()?;
    let length = bytes / ratio;
    let start = noise::seed(key) as usize % (NOISE.len() - length);
    Ok(NOISE[start..start + length].repeat(ratio))
}
