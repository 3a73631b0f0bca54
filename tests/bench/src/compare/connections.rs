//! The load generator for the HTTP, Redis and memcached protocols. It also verifies the values.
//!
//! All protocols share this code, so that results differ only in the cost of the servers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use futures::future::try_join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

use crate::compare::protocol::Protocol;
use crate::driver::{Round, timed};

/// The number of different requests, which are repeated.
pub(super) const REQUESTS: usize = 20_000;

/// The bytes of one or more requests that are sent together, and the keys of the expected values.
#[derive(Debug)]
pub(super) struct Request {
    bytes: Vec<u8>,
    indexes: Vec<u32>,
}

/// Creates requests for `keys` keys each.
pub(super) fn requests(order: &[u32], keys: usize, write: impl Fn(&[u32]) -> Vec<u8>) -> Arc<[Request]> {
    let chunks = order.chunks_exact(keys).take(REQUESTS.div_ceil(keys));
    chunks.map(|indexes| Request { bytes: write(indexes), indexes: indexes.to_vec() }).collect()
}

/// Open connections that share a thread.
#[derive(Debug)]
pub(super) struct Connections {
    runtime: Runtime,
    connections: Vec<Connection>,
}

#[derive(Debug)]
struct Connection {
    stream: TcpStream,
    protocol: Protocol,
    requests: Arc<[Request]>,
    next: usize,
    buffer: Vec<u8>,
}

impl Connections {
    /// Opens one connection for each pair of an address and the requests that are sent there.
    pub(super) fn connect(
        protocol: Protocol,
        targets: impl IntoIterator<Item = (SocketAddr, Arc<[Request]>)>,
    ) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let buffer = protocol.buffer_bytes();
        let connect = async |(at, (address, requests)): (usize, (SocketAddr, Arc<[Request]>))| {
            let stream =
                TcpStream::connect(address).await.with_context(|| format!("connecting to {address}"))?;
            stream.set_nodelay(true)?;
            // Each connection starts at another request, so that they do not get the same keys at the same time.
            let next = at * requests.len() / 64;
            anyhow::Ok(Connection { stream, protocol, requests, next, buffer: vec![0; buffer] })
        };
        let connections = runtime.block_on(try_join_all(targets.into_iter().enumerate().map(connect)))?;
        Ok(Connections { runtime, connections })
    }

    /// Sends requests until the time is up; returns the number of values.
    pub(super) fn round(&mut self, length: Duration) -> anyhow::Result<Round> {
        self.run(length, &mut vec![usize::MAX; self.connections.len()])
    }

    /// Like [`Self::round`], but each connection starts at its first request and sends none twice. `counts` limits the
    /// requests of each connection, and is set to the numbers that were sent.
    pub(super) fn pass(&mut self, length: Duration, counts: &mut [usize]) -> anyhow::Result<Round> {
        for (connection, count) in self.connections.iter_mut().zip(&mut *counts) {
            connection.next = connection.requests.len() - 1;
            *count = connection.requests.len().min(*count);
        }
        self.run(length, counts)
    }

    fn run(&mut self, length: Duration, counts: &mut [usize]) -> anyhow::Result<Round> {
        let runtime = &self.runtime;
        let connections = &mut self.connections;
        timed(length, |stop| {
            let running: Vec<_> = connections
                .drain(..)
                .zip(&*counts)
                .map(|(connection, limit)| runtime.spawn(connection.run(Arc::clone(stop), *limit)))
                .collect();
            let mut total = 0;
            for (result, count) in runtime.block_on(try_join_all(running))?.into_iter().zip(counts) {
                let (connection, sent, values) = result?;
                connections.push(connection);
                *count = sent;
                total += values;
            }
            Ok(total)
        })
    }
}

impl Connection {
    /// Sends at most `limit` requests. Returns how many were sent, and the number of values.
    async fn run(mut self, stop: Arc<AtomicBool>, limit: usize) -> anyhow::Result<(Self, usize, u64)> {
        let mut sent = 0;
        let mut count = 0;
        while sent < limit && !stop.load(Ordering::Relaxed) {
            sent += 1;
            self.next = (self.next + 1) % self.requests.len();
            let request = &self.requests[self.next];
            self.stream.write_all(&request.bytes).await?;
            // The part of the buffer that has been received but not yet parsed.
            let mut arrived = 0..0;
            for index in &request.indexes {
                let (value, rest) = loop {
                    if let Some(found) = self.protocol.value(&self.buffer[arrived.clone()])? {
                        break found;
                    }
                    if arrived.end == self.buffer.len() {
                        self.buffer.copy_within(arrived.clone(), 0);
                        arrived = 0..arrived.len();
                    }
                    let more = self.stream.read(&mut self.buffer[arrived.end..]).await?;
                    ensure!(more > 0, "a server has closed a connection");
                    arrived.end += more;
                };
                let value = &self.buffer[arrived.start + value.start..arrived.start + value.end];
                let is_right = self.protocol.is_right(value, *index as usize);
                ensure!(is_right, "the value of key {index} is wrong: {}", value.escape_ascii());
                arrived.start += rest;
                count += 1;
            }
        }
        Ok((self, sent, count))
    }
}

/// Stores all keys in a server.
pub(super) fn store(protocol: Protocol, address: SocketAddr, keys: usize) -> anyhow::Result<()> {
    store_keys(protocol, address, &Vec::from_iter(0..u32::try_from(keys)?))
}

/// Stores the keys with these indexes in a server.
pub(super) fn store_keys(protocol: Protocol, address: SocketAddr, indexes: &[u32]) -> anyhow::Result<()> {
    use std::io::{Read, Write};
    let mut stream = std::net::TcpStream::connect(address)?;
    for indexes in indexes.chunks(1_000) {
        let mut requests = Vec::new();
        let mut expected = Vec::<u8>::new();
        for index in indexes {
            let (request, response) = protocol.set(*index as usize)?;
            requests.extend(request);
            expected.extend(response);
        }
        stream.write_all(&requests)?;
        let mut responses = vec![0; expected.len()];
        stream.read_exact(&mut responses)?;
        ensure!(responses == expected, "a server did not store all values");
    }
    Ok(())
}
