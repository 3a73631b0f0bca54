//! A minimal Redis client for scenarios, with one command per connection.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result};

/// Sends a command that must be answered within `limit`. Returns the first line of the reply, without the line ending.
///
/// # Errors
/// When there is no connection or no reply by then. The connection is closed.
pub fn send_within(address: SocketAddr, words: &[&str], limit: Duration) -> Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, limit)?;
    stream.set_read_timeout(Some(limit))?;
    let words_on_wire: String = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    stream.write_all(format!("*{}\r\n{words_on_wire}", words.len()).as_bytes())?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).with_context(|| format!("{words:?} to {address}"))?;
    Ok(line.trim_end().to_owned())
}
