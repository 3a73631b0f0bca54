//! Shares one port between ring members and an application. Members are recognized by a TLS handshake with their
//! cluster's server name (SNI). The first bytes are only peeked at, so either side can still read them.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use axum::serve::Listener;
use futures::future::BoxFuture;
use groupcache_tls::handshake::is_for_cluster;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::accepting::{Acceptor, Opening, accepted_tcp};
use groupcache_memory::working_memory::WorkingMemory;

/// The first byte of a TLS handshake.
const HANDSHAKE: u8 = 0x16;

/// A member's ClientHello is much shorter than this.
const MAX_HELLO_BYTES: usize = 4 << 10;

/// Polling interval for an incomplete ClientHello. A socket with unread bytes does not signal when more arrive.
const HELLO_INTERVAL: Duration = Duration::from_millis(20);

/// Timeout for a connection's first bytes. It is closed sooner once `MAX_UNCLASSIFIED` newer connections have arrived,
/// so that idle connections cannot lock members out.
const FIRST_BYTE: Duration = Duration::from_secs(10);
const MAX_UNCLASSIFIED: usize = 1024;

/// Maximum connections of each kind that wait to be accepted. Further ones are closed.
const MAX_WAITING: usize = 1024;

/// Backoff after a failed accept, so that running out of file descriptors does not cause a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

type Connection = (TcpStream, SocketAddr);

/// The application's side of a shared port: a listener for `axum::serve`. Once it is dropped, only members can use the
/// port.
#[derive(Debug)]
pub struct ApplicationPort {
    connections: mpsc::Receiver<Connection>,
    address: SocketAddr,
}

/// The members' side of a shared port.
pub struct MembersPort {
    connections: mpsc::Receiver<Connection>,
    /// Dispatches connections until this is dropped.
    _sorting: AbortOnDropHandle<()>,
}

/// Splits a port into its two sides. `cluster` is the name in the certificates of members.
pub fn share(
    listener: TcpListener,
    address: SocketAddr,
    cluster: &'static str,
) -> (MembersPort, ApplicationPort) {
    let (members, of_members) = mpsc::channel(MAX_WAITING);
    let (application, of_application) = mpsc::channel(MAX_WAITING);
    let sorting = tokio::spawn(sort_connections(listener, cluster, members, application, MAX_UNCLASSIFIED));
    let members = MembersPort { connections: of_members, _sorting: AbortOnDropHandle::new(sorting) };
    (members, ApplicationPort { connections: of_application, address })
}

async fn sort_connections(
    listener: TcpListener,
    cluster: &'static str,
    members: mpsc::Sender<Connection>,
    application: mpsc::Sender<Connection>,
    max_unclassified: usize,
) {
    let mut waiting = VecDeque::with_capacity(max_unclassified);
    loop {
        let (stream, from) = match listener.accept().await {
            Ok(connection) => connection,
            Err(error) => {
                tracing::warn!(%error, "a connection of the shared port could not be accepted");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let members = members.clone();
        let application = application.clone();
        let sorted = tokio::spawn(async move {
            if let Ok(Some(is_member)) = timeout(FIRST_BYTE, is_member(&stream, cluster)).await {
                let port = if is_member { members } else { application };
                // If the other side is gone, or too many connections wait there, this one is closed.
                let _ = port.try_send((stream, from));
            }
        });
        if waiting.len() == max_unclassified {
            waiting.pop_front();
        }
        waiting.push_back(AbortOnDropHandle::new(sorted));
    }
}

/// Whether the client is a member; `None` if the connection has closed.
async fn is_member(stream: &TcpStream, cluster: &str) -> Option<bool> {
    let mut first = [0];
    stream.peek(&mut first).await.ok().filter(|count| *count > 0)?;
    if first != [HANDSHAKE] {
        return Some(false);
    }
    let mut hello = vec![0; MAX_HELLO_BYTES];
    loop {
        let count = stream.peek(&mut hello).await.ok()?;
        match is_for_cluster(&hello[..count], cluster) {
            None if count < MAX_HELLO_BYTES => sleep(HELLO_INTERVAL).await,
            is_member => return Some(is_member.unwrap_or(false)),
        }
    }
}

impl Acceptor for MembersPort {
    fn accept(&mut self, budget: WorkingMemory) -> BoxFuture<'_, io::Result<Opening>> {
        Box::pin(async {
            match self.connections.recv().await {
                Some((stream, _)) => Ok(accepted_tcp(stream, budget)),
                None => std::future::pending().await,
            }
        })
    }
}

impl ApplicationPort {
    /// The next connection.
    pub async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        match self.connections.recv().await {
            Some(connection) => connection,
            // The member has stopped, and the port is closed.
            None => std::future::pending().await,
        }
    }
}

impl Listener for ApplicationPort {
    type Io = TcpStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        ApplicationPort::accept(self).await
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use groupcache_tls::identity::server_name;
    use rustls::crypto::ring::default_provider;
    use rustls::{ClientConfig, ClientConnection, RootCertStore};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn connect(to: SocketAddr, first: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(to).await.unwrap();
        stream.write_all(first).await.unwrap();
        stream
    }

    /// The first message of a member of the cluster `c`.
    fn hello() -> Vec<u8> {
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions();
        let config = config.unwrap().with_root_certificates(RootCertStore::empty()).with_no_client_auth();
        let mut hello = Vec::new();
        ClientConnection::new(Arc::new(config), server_name("c").unwrap())
            .unwrap()
            .write_tls(&mut hello)
            .unwrap();
        hello
    }

    /// Catches: a port that accepts nothing while too many connections are idle, or that queues without bound for an
    /// application that accepts none.
    #[tokio::test]
    async fn idle_connections_and_a_busy_application_do_not_keep_members_out() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (members, mut of_members) = mpsc::channel(1);
        let (application, mut of_application) = mpsc::channel(1);
        let _sorting =
            AbortOnDropHandle::new(tokio::spawn(sort_connections(listener, "c", members, application, 2)));
        let mut idle = connect(address, b"").await;
        let _others = [connect(address, b"").await, connect(address, b"").await];
        // A hello that arrives in two parts.
        let hello = hello();
        let mut member = connect(address, &hello[..20]).await;
        sleep(HELLO_INTERVAL).await;
        member.write_all(&hello[20..]).await.unwrap();
        let connection = timeout(FIRST_BYTE / 2, of_members.recv()).await;
        assert!(connection.expect("the member waits behind idle connections").is_some());
        assert_eq!(idle.read(&mut [0]).await.unwrap(), 0, "the oldest idle connection was evicted");

        let _first = connect(address, b"G").await;
        while of_application.is_empty() {
            tokio::task::yield_now().await;
        }
        let mut second = connect(address, b"G").await;
        let closed = timeout(FIRST_BYTE / 2, second.read(&mut [0])).await;
        assert!(matches!(closed, Ok(Ok(0) | Err(_))), "more connections wait than allowed: {closed:?}");
        assert!(of_application.recv().await.is_some());
    }
}
