//! Accepts connections. The listener does not know whether they use TCP, TLS or a simulated network.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_tls::identity::Identity;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};

use crate::client_queue::QueuedWaker;
use crate::io::{BoxedIo, Io, Socket};
use groupcache_memory::working_memory::WorkingMemory;

#[cfg(target_os = "linux")]
mod send_buffer;

/// Idle time before the first TCP keepalive probe.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(20);

/// Interval between such probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// The kernel closes a connection whose peer acknowledges nothing for this long. Only Linux has this option.
#[cfg(target_os = "linux")]
const USER_TIMEOUT: Duration = Duration::from_secs(30);

/// The memory of an idle TLS session: its keys and its receive buffer.
pub const TLS_BYTES: usize = 8 << 10;

/// A connection that is ready to be read.
pub struct Accepted {
    /// The stream.
    pub io: BoxedIo,
    /// The identity of the client, where clients present a certificate.
    pub caller: Option<Identity>,
    /// The address of the client, at a port for applications.
    pub address: Option<SocketAddr>,
    /// Set if its input waits in the queue of clients.
    pub queued: Option<Arc<QueuedWaker>>,
}

impl Accepted {
    /// An anonymous connection whose input is read at once.
    pub fn new(io: impl Io) -> Self {
        Accepted { io: Box::new(io), caller: None, address: None, queued: None }
    }
}

/// The remaining setup of an accepted connection, such as a TLS handshake. It runs in the connection's own task, within
/// the timeout for the first bytes.
pub type Opening = BoxFuture<'static, io::Result<Accepted>>;

/// Accepts the connections of one port.
pub trait Acceptor: Send + 'static {
    /// Waits for the next connection. This must not wait for data from the client, and dropping the future must not
    /// lose a connection. Its send buffer may count against `budget`.
    ///
    /// # Errors
    /// If no connection can be accepted now; the caller may try again.
    fn accept(&mut self, budget: WorkingMemory) -> BoxFuture<'_, io::Result<Opening>>;

    /// The memory that the transport adds to each connection.
    fn transport_bytes(&self) -> usize {
        0
    }
}

impl Acceptor for TcpListener {
    fn accept(&mut self, budget: WorkingMemory) -> BoxFuture<'_, io::Result<Opening>> {
        Box::pin(async {
            let (stream, _) = TcpListener::accept(self).await?;
            Ok(accepted_tcp(stream, budget))
        })
    }
}

/// A TCP connection that needs no handshake.
pub fn accepted_tcp(stream: TcpStream, budget: WorkingMemory) -> Opening {
    let io = prepare_socket(stream, budget, None);
    Box::pin(std::future::ready(Ok(Accepted { io, caller: None, address: None, queued: None })))
}

/// Sets the options of an accepted socket, and bounds its send buffer if that counts against `budget`. That of
/// a `client` may be reclaimed.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables, clippy::needless_pass_by_value))]
pub(crate) fn prepare_socket(
    stream: TcpStream,
    budget: WorkingMemory,
    client: Option<SocketAddr>,
) -> Box<dyn Socket> {
    if let Err(error) = tune(&stream) {
        tracing::debug!(%error, "a connection's socket could not be tuned");
    }
    #[cfg(target_os = "linux")]
    if budget.covers_sockets() {
        return Box::new(send_buffer::BoundedSocket::new(stream, budget, client));
    }
    Box::new(stream)
}

fn tune(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    socket.set_tcp_keepalive(
        &TcpKeepalive::new().with_time(KEEPALIVE_IDLE).with_interval(KEEPALIVE_INTERVAL),
    )?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(USER_TIMEOUT))?;
    Ok(())
}
