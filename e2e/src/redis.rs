//! A minimal Redis client for scenarios.

use std::io::{self, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result};
use groupcache_launcher::redis::{command, read_reply};

use crate::client_secret;

/// Sends a command that must be answered within `limit`, on a new connection. Returns what [`Connection::reply`] does.
///
/// # Errors
/// When there is no connection or no reply by then. The connection is closed.
pub fn send_within(address: SocketAddr, words: &[&str], limit: Duration) -> Result<String> {
    Connection::open(address, limit)?.call(words).with_context(|| format!("{words:?} to {address}"))
}

/// A connection to a Redis port.
#[derive(Debug)]
pub struct Connection(BufReader<TcpStream>);

impl Connection {
    /// Connects within `limit`, which also applies to each reply. Logs in if the scenario has a token.
    ///
    /// # Errors
    /// When there is no connection by then, or the token is refused.
    pub fn open(address: SocketAddr, limit: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, limit)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(limit))?;
        let mut connection = Self(BufReader::new(stream));
        if let Some(token) = client_secret::token() {
            let reply = connection.call(&["AUTH", &token])?;
            if reply != "+OK" {
                return Err(io::Error::other(format!("AUTH at {address}: {reply}")));
            }
        }
        Ok(connection)
    }

    /// Sends a command and waits for its reply.
    ///
    /// # Errors
    /// When the connection fails, or there is no reply in time.
    pub fn call(&mut self, words: &[&str]) -> io::Result<String> {
        self.send(words)?;
        self.reply()
    }

    /// Sends a command.
    ///
    /// # Errors
    /// When the connection fails.
    pub fn send(&mut self, words: &[&str]) -> io::Result<()> {
        self.0.get_mut().write_all(&command(words))
    }

    /// The next reply, in the form of [`read_reply`].
    ///
    /// # Errors
    /// When the connection fails, or there is no reply in time.
    pub fn reply(&mut self) -> io::Result<String> {
        read_reply(&mut self.0)
    }
}
