//! Opens a dual-stack port, on hosts that may support only one of IPv4 and IPv6.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

/// The listen backlog.
const BACKLOG: i32 = 1024;

/// Opens a port at this address. `[::]` means every address of the host; without IPv6 it means every IPv4 address.
///
/// # Errors
/// If the port is in use, or the address does not belong to this host.
///
/// # Panics
/// Outside a Tokio runtime.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    with_ipv4_fallback(address, open)
}

fn with_ipv4_fallback<T>(address: SocketAddr, open: impl Fn(SocketAddr) -> io::Result<T>) -> io::Result<T> {
    let error = match open(address) {
        Err(error) if error.kind() != io::ErrorKind::AddrInUse => error,
        result => return result,
    };
    if !(address.is_ipv6() && address.ip().is_unspecified()) {
        return Err(error);
    }
    // IPv4 is tried after any error, because systems without IPv6 return different ones.
    let fallback = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), address.port());
    let listener = open(fallback).map_err(|_| error)?;
    tracing::info!(%address, %fallback, "this host has no IPv6: the port listens on IPv4 only");
    Ok(listener)
}

fn open(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() && address.ip().is_unspecified() {
        // The default of this option differs between hosts.
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    TcpListener::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tokio::net::TcpStream;

    use super::*;

    /// Simulates a host whose kernel was started without IPv6; returns the addresses that were tried, and the result.
    fn without_ipv6(address: &str, error: io::ErrorKind) -> (Vec<String>, Result<(), io::ErrorKind>) {
        let tried = RefCell::new(Vec::new());
        let result = with_ipv4_fallback(address.parse().expect("an address"), |address| {
            tried.borrow_mut().push(address.to_string());
            if address.is_ipv6() { Err(error.into()) } else { Ok(()) }
        });
        (tried.into_inner(), result.map_err(|error| error.kind()))
    }

    #[test]
    fn without_ipv6_the_port_listens_on_all_ipv4_addresses() {
        let error = io::ErrorKind::Unsupported;
        let both = vec!["[::]:9090".to_owned(), "0.0.0.0:9090".to_owned()];
        assert_eq!(without_ipv6("[::]:9090", error), (both, Ok(())));
        assert_eq!(without_ipv6("[::1]:9090", error), (vec!["[::1]:9090".to_owned()], Err(error)));
        // If the port is in use, there is no fallback: another program could have the port for IPv6 unnoticed.
        let taken = io::ErrorKind::AddrInUse;
        assert_eq!(without_ipv6("[::]:9090", taken), (vec!["[::]:9090".to_owned()], Err(taken)));
    }

    #[tokio::test]
    async fn a_port_on_all_addresses_accepts_ipv4() {
        let listener = listen("[::]:0".parse().expect("an address")).expect("a port");
        let port = listener.local_addr().expect("an address").port();
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.expect("a connection");
    }
}
