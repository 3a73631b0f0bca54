//! Allocates ports for servers that are started later or restarted.
//!
//! Test programs run concurrently, so each reserves blocks of ports: it listens on a block's first port until it exits.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result};
use socket2::{Domain, Socket, Type};

/// Below the ephemeral ports, so that no connection takes one before its server listens.
const PORTS: Range<u16> = 19_000..30_000;
const BLOCK_SIZE: u16 = 100;

/// On Linux, tests also listen on other loopback addresses, which a wildcard covers.
const HOST: Ipv4Addr = if cfg!(target_os = "linux") { Ipv4Addr::UNSPECIFIED } else { Ipv4Addr::LOCALHOST };

/// Addresses on loopback, with consecutive ports that no program uses. Each port is given out once.
///
/// # Errors
/// When there are none left.
pub fn free(count: u16) -> Result<Vec<SocketAddr>> {
    static ALLOCATOR: Mutex<Allocator> = Mutex::new(Allocator { reservations: Vec::new(), unused: 0..0 });
    let ports = ALLOCATOR.lock().unwrap_or_else(PoisonError::into_inner).allocate(count);
    let ports = ports.with_context(|| format!("no {count} consecutive free ports in {PORTS:?}"))?;
    Ok(ports.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port))).collect())
}

/// One such address.
///
/// # Panics
/// When there is none left.
#[must_use]
pub fn free_port() -> SocketAddr {
    free(1).expect("allocating a port")[0]
}

#[derive(Default)]
struct Allocator {
    reservations: Vec<TcpListener>,
    /// The rest of the newest block.
    unused: Range<u16>,
}

impl Allocator {
    fn allocate(&mut self, count: u16) -> Option<Range<u16>> {
        let listen = |port: u16| TcpListener::bind((HOST, port)).ok();
        loop {
            while self.unused.len() < usize::from(count) {
                let mut blocks = PORTS.step_by(usize::from(BLOCK_SIZE));
                let (first, reservation) = blocks.find_map(|first| Some((first, listen(first)?)))?;
                self.reservations.push(reservation);
                self.unused = first + 1..first + BLOCK_SIZE;
            }
            let ports = self.unused.start..self.unused.start + count;
            self.unused.start = ports.end;
            if ports.clone().all(|port| probe(port).is_ok()) {
                return Some(ports);
            }
        }
    }
}

/// Binds a port if no program listens on it. It must not listen itself: a child that another thread is starting shares
/// the socket until its `exec`, and would keep the port from its server.
fn probe(port: u16) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    // As std does. On Windows, the option would allow binding a port that is in use.
    socket.set_reuse_address(cfg!(unix))?;
    socket.bind(&SocketAddr::from((HOST, port)).into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn two_programs_never_get_the_same_port() {
        let mut programs = [Allocator::default(), Allocator::default()];
        let ports: BTreeSet<u16> =
            (0..100).flat_map(|turn| programs[turn % 2].allocate(4).unwrap()).collect();
        assert_eq!(ports.len(), 400);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_probe_finds_a_server_but_does_not_keep_one_from_starting() {
        let address = free_port();
        let _inherited_by_a_child = probe(address.port()).unwrap();
        let _server = TcpListener::bind(address).unwrap();
        assert!(probe(address.port()).is_err());
    }
}
