//! Adapts the node's transport to the simulated network: listeners and outgoing connections.

use std::io;

use futures::future::BoxFuture;
use groupcache_memory::working_memory::WorkingMemory;
use groupcache_ports::accepting::{Accepted, Acceptor, Opening};
use groupcache_ports::dialing::Dialer;
use groupcache_ports::io::BoxedIo;
use turmoil::net::{TcpListener, TcpStream};

/// The data port of every node.
pub const DATA_PORT: u16 = 2;

/// A listening port of a simulated host.
pub struct Port(TcpListener);

impl Port {
    /// Opens a port of this host.
    ///
    /// # Errors
    /// If it is open already.
    pub async fn open(port: u16) -> io::Result<Self> {
        TcpListener::bind(("0.0.0.0", port)).await.map(Port)
    }
}

impl Acceptor for Port {
    fn accept(&mut self, _: WorkingMemory) -> BoxFuture<'_, io::Result<Opening>> {
        Box::pin(async {
            let (stream, _) = self.0.accept().await?;
            let accepted = Accepted::new(stream);
            Ok(Box::pin(std::future::ready(Ok(accepted))) as Opening)
        })
    }
}

/// Opens connections over the simulated network.
#[must_use]
pub fn dialer() -> Dialer {
    Dialer::new(|address| {
        let to =
            address.rsplit_once(':').and_then(|(host, port)| Some((host.to_owned(), port.parse().ok()?)));
        Box::pin(async move {
            let (host, port): (String, u16) = to.ok_or(io::ErrorKind::InvalidInput)?;
            let stream = TcpStream::connect((host, port)).await?;
            Ok(Box::new(stream) as BoxedIo)
        })
    })
}
