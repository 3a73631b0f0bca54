//! A caller of one node that reuses its HTTP connection, as applications do.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;

use crate::http::Connection;

/// The timeout for reading a response: longer than any deadline of a request.
const LIMIT: Duration = Duration::from_secs(35);
/// A connection to a node on this machine succeeds immediately or not at all. If the node's accept queue is full, the
/// kernel retries after one and after three seconds.
const CONNECT: Duration = Duration::from_secs(5);

/// The address of a node, shared by all of its callers. It changes when the node is replaced.
#[derive(Clone, Debug)]
pub struct Address(Arc<Mutex<SocketAddr>>);

impl Address {
    /// The current address.
    #[must_use]
    pub fn now(&self) -> SocketAddr {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets a new address; open connections stay.
    pub fn set(&self, address: SocketAddr) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = address;
    }
}

impl From<SocketAddr> for Address {
    fn from(address: SocketAddr) -> Self {
        Self(Arc::new(Mutex::new(address)))
    }
}

/// A connection to one node, which reconnects after an error.
#[derive(Debug)]
pub struct Caller {
    address: Address,
    connection: Option<Connection>,
}

impl Caller {
    /// A caller of this node.
    #[must_use]
    pub fn of(address: impl Into<Address>) -> Self {
        Self { address: address.into(), connection: None }
    }

    /// Sends a request without a body and returns status and body; `time` is the limit for the response.
    ///
    /// # Errors
    /// When the node cannot be reached or the connection breaks.
    pub fn call(&mut self, method: &str, target: &str, time: Duration) -> Result<(u16, String)> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(self.address.now(), CONNECT, LIMIT)?,
        };
        let headers = format!("groupcache-timeout-ms: {}\r\n", time.as_millis());
        connection.send(method, target, &headers, "")?;
        let response = connection.receive()?;
        if !connection.is_closing() {
            self.connection = Some(connection);
        }
        Ok((response.status, response.body))
    }
}
