//! Bounds the unsent data in the kernel's buffer of a socket, which counts toward a container's memory limit.
//!
//! Linux accepts megabytes for each client that does not read. `TCP_NOTSENT_LOWAT` stops that, but then a few slow
//! clients hold all send permits. So a large write may pass that mark as far as the budget has memory for it.

use std::future::poll_fn;
use std::io::{self, IoSlice, Write};
use std::net::{Shutdown, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::task::AbortHandle;

use crate::io::Socket;
use crate::slow_clients;
use groupcache_memory::holders::{Held, Hold};
use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};

/// The unsent bytes that a socket takes without a charge. With fewer, a fast network would wait for this process.
const LOW_WATER_BYTES: usize = 64 << 10;

/// A smaller write is not worth the system calls that start a backlog.
const MIN_BACKLOG_BYTES: usize = 32 << 10;

/// A client shows no progress until it has read its backlog, and may have to do so within a second.
const MAX_BACKLOG_BYTES: usize = 1 << 20;

/// A TCP connection with a bounded send buffer.
pub(super) struct BoundedSocket {
    stream: TcpStream,
    budget: WorkingMemory,
    /// Not set for a peer, whose backlog is never reclaimed.
    client: Option<SocketAddr>,
    /// The bytes beyond the low-water mark. `watcher` owns them until they are sent, even after this is dropped.
    backlog: Weak<Mutex<Charge>>,
    watcher: Option<AbortHandle>,
    is_blocked: bool,
}

impl BoundedSocket {
    pub(super) fn new(stream: TcpStream, budget: WorkingMemory, client: Option<SocketAddr>) -> Self {
        let socket =
            BoundedSocket { stream, budget, client, backlog: Weak::new(), watcher: None, is_blocked: false };
        if let Err(error) = socket.allow_backlog(0) {
            tracing::debug!(%error, "a connection's send buffer could not be limited");
        }
        socket
    }

    fn allow_backlog(&self, bytes: usize) -> io::Result<()> {
        SockRef::from(&self.stream).set_tcp_notsent_lowat((LOW_WATER_BYTES + bytes) as u32)
    }

    /// Passes on the result of an ordinary write, unless that is blocked and the data fits into the backlog.
    fn or_backlog(
        &mut self,
        written: Poll<io::Result<usize>>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = if written.is_ready() { written } else { self.write_backlog(data) };
        self.is_blocked = written.is_pending();
        written
    }

    #[cold]
    fn write_backlog(&mut self, data: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let new = || Arc::new(Mutex::new(self.budget.charge(Purpose::Socket)));
        let backlog = self.backlog.upgrade().unwrap_or_else(new);
        let before = backlog.lock().bytes();
        let wanted = MAX_BACKLOG_BYTES.min(before + data.iter().map(|part| part.len()).sum::<usize>());
        if wanted < MIN_BACKLOG_BYTES || wanted <= before || !backlog.lock().try_resize(wanted) {
            return Poll::Pending;
        }
        let duplicate = SockRef::from(&self.stream).try_clone();
        let Ok(mut duplicate) = duplicate.map(std::net::TcpStream::from) else { return Poll::Pending };
        // The kernel may have passed the mark by one packet, which is about as large.
        if self.allow_backlog(wanted + LOW_WATER_BYTES).is_err() {
            return Poll::Pending;
        }
        let written = duplicate.write_vectored(data);
        self.allow_backlog(0)?;
        backlog.lock().resize(before + written.as_ref().unwrap_or(&0));
        self.watch(duplicate, backlog);
        match written {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
            written => Poll::Ready(written),
        }
    }

    /// Keeps the charge until the socket is below the mark again. The last watcher may have seen the raised one.
    fn watch(&mut self, duplicate: std::net::TcpStream, backlog: Arc<Mutex<Charge>>) {
        self.stop_watching();
        self.backlog = Arc::downgrade(&backlog);
        let budget = self.budget.clone();
        let client = self.client;
        let watcher = tokio::spawn(async move {
            let stream = TcpStream::from_std(duplicate)?;
            let hold = Hold::new(Held::SendBuffer, backlog.lock().bytes() as u64);
            tokio::select! {
                biased;
                sent = stream.writable() => return sent,
                () = poll_fn(|cx| hold.poll_cut_off(budget.holders(), cx)), if client.is_some() => {}
            }
            slow_clients::report_reader(budget.refusals(), client);
            // The connection sees its end, and closes the socket. The kernel then resets it, and frees the buffer.
            SockRef::from(&stream).set_linger(Some(Duration::ZERO))?;
            SockRef::from(&stream).shutdown(Shutdown::Both)
        });
        self.watcher = Some(watcher.abort_handle());
    }

    fn stop_watching(&mut self) {
        if let Some(watcher) = self.watcher.take() {
            watcher.abort();
        }
    }
}

impl Drop for BoundedSocket {
    /// Resets a connection that was given up in the middle of a response, so that the kernel frees its buffer.
    fn drop(&mut self) {
        if self.is_blocked && SockRef::from(&self.stream).set_linger(Some(Duration::ZERO)).is_ok() {
            self.stop_watching();
        }
    }
}

impl Socket for BoundedSocket {
    fn tcp(&self) -> &TcpStream {
        &self.stream
    }
}

impl AsyncRead for BoundedSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for BoundedSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.or_backlog(written, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.or_backlog(written, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    /// Waits for the backlog first. A socket that is shut down counts as writable, which would end the charge.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.backlog.strong_count() > 0 {
            ready!(self.stream.poll_write_ready(cx))?;
        }
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpSocket};
    use tokio::time::{sleep, timeout};

    use super::*;

    const PAUSE: Duration = Duration::from_millis(20);

    /// A socket, and its client with a small receive buffer.
    async fn connect(budget: &WorkingMemory) -> (BoundedSocket, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpSocket::new_v4().unwrap();
        client.set_recv_buffer_size(32 << 10).unwrap();
        let client = client.connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, address) = listener.accept().await.unwrap();
        stream.writable().await.unwrap();
        (BoundedSocket::new(stream, budget.clone(), Some(address)), client)
    }

    async fn wait_until_free(budget: &WorkingMemory) {
        let free = async {
            while budget.taken() > 0 {
                sleep(PAUSE).await;
            }
        };
        timeout(Duration::from_secs(10), free).await.expect("the charge has not ended");
    }

    #[tokio::test]
    async fn the_kernel_takes_no_more_for_stalled_clients_than_the_budget_allows() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(2 << 20);
        let data = vec![7; 256 << 10];
        let mut connections = Vec::new();
        let mut taken = 0;
        for _ in 0..8 {
            let (mut socket, client) = connect(&budget).await;
            while let Ok(written) = timeout(PAUSE, socket.write(&data)).await {
                taken += written.unwrap();
            }
            connections.push((socket, client));
        }
        assert!((1 << 20..2 << 20).contains(&budget.taken()), "{}", budget.taken());
        assert!(taken < budget.taken() + 8 * (200 << 10), "{taken}");
        let _clients: Vec<_> = connections.into_iter().map(|(_, client)| client).collect();
        wait_until_free(&budget).await;
    }

    #[tokio::test]
    async fn a_complete_response_outlives_its_connection_and_is_charged_until_it_is_read() {
        let budget = WorkingMemory::unlimited();
        let (mut socket, mut client) = connect(&budget).await;
        let data: Vec<u8> = (0..100_000_u32).flat_map(u32::to_le_bytes).collect();
        socket.write_all(&data).await.unwrap();
        drop(socket);
        sleep(PAUSE).await;
        assert!(budget.taken() > data.len() / 2);
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        assert!(received == data);
        wait_until_free(&budget).await;
    }
}
