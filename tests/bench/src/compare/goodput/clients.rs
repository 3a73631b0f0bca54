//! Open-loop HTTP/1.1 clients: they start Gets at a fixed rate, however long earlier ones take.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::ensure;
use serde::Serialize;
use socket2::SockRef;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use crate::driver::sized::SizedValue;

/// The deadline of each Get, which includes connecting and reading the whole value.
const DEADLINE: Duration = Duration::from_secs(2);

/// The receive buffer and segment size of a client with a limited read rate, as across a network. With those of
/// loopback, the kernel would take a whole value at once.
const RECEIVE_BUFFER_BYTES: u32 = 64 << 10;
const SEGMENT_BYTES: u32 = 1_460;

/// A value is read in pieces of this size.
const PIECE_BYTES: usize = 128 << 10;

/// A network does not make up for the time in which nothing was sent, so a client catches up by at most this much.
const MAX_CATCH_UP: Duration = Duration::from_millis(30);

/// How the Gets have ended.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Counts {
    pub(super) in_time: u32,
    /// With the status 503.
    pub(super) rejected: u32,
    /// Timed out, or lost their connection.
    pub(super) failed: u32,
}

impl Counts {
    /// A count as a percentage of all Gets.
    pub(super) fn percent(&self, count: u32) -> f64 {
        100.0 * f64::from(count) / f64::from(self.in_time + self.rejected + self.failed)
    }
}

/// The clients of one value, with their pool of connections.
pub(super) struct Clients {
    node: SocketAddr,
    value: SizedValue,
    /// Bytes per second, for each connection.
    read_rate: Option<f64>,
    idle: Mutex<VecDeque<BufReader<TcpStream>>>,
}

impl Clients {
    pub(super) fn new(node: SocketAddr, value: SizedValue, read_rate: Option<f64>) -> Arc<Self> {
        Arc::new(Clients { node, value, read_rate, idle: Mutex::default() })
    }

    /// Starts `rate` Gets per second for this long, and waits until all have ended.
    pub(super) async fn offer(self: Arc<Self>, rate: u32, length: Duration) -> anyhow::Result<Counts> {
        let start = Instant::now();
        let mut gets = JoinSet::new();
        for time in (0..).map(|n| Duration::from_secs(n) / rate).take_while(|time| *time < length) {
            sleep_until(start + time).await;
            let clients = Arc::clone(&self);
            gets.spawn(async move { timeout(DEADLINE, clients.get()).await });
        }
        let mut counts = Counts::default();
        for result in gets.join_all().await {
            match result {
                Ok(Ok((200, bytes))) => {
                    ensure!(bytes == self.value.bytes, "a value has {bytes} bytes");
                    counts.in_time += 1;
                }
                Ok(Ok((503, _))) => counts.rejected += 1,
                Ok(Ok((504, _)) | Err(_)) | Err(_) => counts.failed += 1,
                Ok(Ok((status, _))) => anyhow::bail!("a Get has the status {status}"),
            }
        }
        Ok(counts)
    }

    /// Returns the status and the size of the body.
    async fn get(&self) -> io::Result<(u16, usize)> {
        let idle = self.idle().pop_front();
        let mut connection = match idle {
            Some(connection) => connection,
            None => BufReader::new(self.connect().await?),
        };
        let SizedValue { group, bytes } = self.value;
        let timeout = DEADLINE.as_millis();
        let request = format!(
            "GET /v1/groups/{group}/keys/{bytes} HTTP/1.1\r\nhost: node\r\ngroupcache-timeout-ms: {timeout}\r\n\r\n"
        );
        connection.write_all(request.as_bytes()).await?;
        let (status, bytes) = read_head(&mut connection).await?;
        let mut piece = vec![0; bytes.min(PIECE_BYTES)];
        let mut due = Instant::now();
        for read in (0..bytes).step_by(PIECE_BYTES) {
            let piece = &mut piece[..PIECE_BYTES.min(bytes - read)];
            if let Some(rate) = self.read_rate.filter(|_| status == 200) {
                due = due.max(Instant::now() - MAX_CATCH_UP)
                    + Duration::from_secs_f64(piece.len() as f64 / rate);
                sleep_until(due).await;
            }
            connection.read_exact(piece).await?;
        }
        self.idle().push_back(connection);
        Ok((status, bytes))
    }

    fn idle(&self) -> MutexGuard<'_, VecDeque<BufReader<TcpStream>>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        let socket = TcpSocket::new_v4()?;
        if self.read_rate.is_some() {
            socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
            SockRef::from(&socket).set_tcp_mss(SEGMENT_BYTES)?;
        }
        socket.connect(self.node).await
    }
}

/// Reads the head of a response. Returns its status and the size of its body.
async fn read_head(connection: &mut BufReader<TcpStream>) -> io::Result<(u16, usize)> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if connection.read_line(&mut head).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    let bytes = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    status.zip(bytes).ok_or_else(|| io::ErrorKind::InvalidData.into())
}
