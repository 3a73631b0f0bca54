//! Lets the project's simulation replace the client's network and clock. Internal, with no stable API.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::io::DuplexStream;

/// The host on which a simulated client runs.
pub trait Host: Send + Sync + 'static {
    /// Opens a connection to a node.
    fn connect(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<DuplexStream>>;

    /// Reads the clock for leases.
    fn now(&self) -> Duration;
}
