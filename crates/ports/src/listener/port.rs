//! An open port with its server task.

use std::net::SocketAddr;

use anyhow::Context;
use socket2::SockRef;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::listener::admission::PortShutdown;

/// The listen backlog. With the default of 128, a burst of new clients waits a second for retransmissions.
pub(crate) const BACKLOG: usize = 1024;

/// An open port with its server task. Dropping it closes the port and its connections.
#[derive(Debug)]
pub struct Port {
    end: PortShutdown,
    server: JoinHandle<()>,
}

impl Port {
    /// Starts the server that `serve` returns.
    pub fn open<F>(serve: impl FnOnce(PortShutdown) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let end = PortShutdown::default();
        Port { server: tokio::spawn(serve(end.clone())), end }
    }

    /// Stops accepting connections and waits for open ones. Returns whether all finished before the deadline.
    pub async fn close(&mut self, deadline: Instant) -> bool {
        self.end.close.cancel();
        timeout_at(deadline, &mut self.server).await.is_ok()
    }

    /// Drops all connections, as a crash would.
    pub async fn cut(mut self) {
        self.abort();
        // A finished task must not be awaited twice. The runtime has already reported a panic.
        if !self.server.is_finished() {
            let _ = (&mut self.server).await;
        }
    }

    fn abort(&self) {
        self.end.abort.cancel();
        self.end.close.cancel();
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        self.abort();
    }
}

/// Binds a port.
///
/// # Errors
/// If the address is in use; the message contains the name `port`.
pub async fn bind(address: SocketAddr, port: &str) -> anyhow::Result<TcpListener> {
    let listener =
        TcpListener::bind(address).await.with_context(|| format!("binding the {port} port to {address}"))?;
    SockRef::from(&listener).listen(BACKLOG as i32)?;
    Ok(listener)
}
