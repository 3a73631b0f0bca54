//! Allocates ports for processes that are started later or restarted.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::{Context, Result};

/// The range of these ports. It is below the ephemeral port range, so that no other process takes a port before its
/// owner listens.
const PORTS: RangeInclusive<u16> = 23_000..=29_999;

static NEXT: AtomicU16 = AtomicU16::new(*PORTS.start());

/// Addresses on loopback, with consecutive ports that no program uses. Each port is given out once.
///
/// # Errors
/// When there are none left.
pub fn free(count: u16) -> Result<Vec<SocketAddr>> {
    loop {
        let first = NEXT.fetch_add(count, Ordering::Relaxed);
        let last = first.checked_add(count).filter(|last| PORTS.contains(last));
        last.with_context(|| format!("no {count} free ports from {} to {}", PORTS.start(), PORTS.end()))?;
        let ports: Vec<SocketAddr> =
            (0..count).map(|n| SocketAddr::from((Ipv4Addr::LOCALHOST, first + n))).collect();
        if ports.iter().all(|port| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port.port())).is_ok()) {
            return Ok(ports);
        }
    }
}
