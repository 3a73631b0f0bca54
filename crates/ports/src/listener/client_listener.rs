//! Accepts the connections of clients, as fast as the [`ClientQueue`] allows. See `docs/design/overload.md`.
//!
//! Callers that time out reconnect, and a connection costs several requests, or dozens with TLS. So the listener takes
//! turns with the open connections. While they are congested, it leaves the excess to the kernel.

use std::future::{poll_fn, ready};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::yield_now;
use tokio::time::Instant;

use crate::accepting::{Accepted, Acceptor, Opening, prepare_socket};
use crate::client_queue::{ClientQueue, QueuedWaker};
use crate::listener::port::BACKLOG;
use crate::listener::queued_socket::{QueuedPort, QueuedSocket};
use groupcache_memory::working_memory::WorkingMemory;

/// A turn accepts this many connections, and one more for every [`WAITING_PER_ACCEPT`] in the queue.
const ACCEPTS_PER_TURN: usize = 16;
const WAITING_PER_ACCEPT: usize = 4;

/// The connections of a turn while the queue is congested.
const CONGESTED_ACCEPTS_PER_TURN: usize = 2;

/// The backlog is then as long as what is accepted in this time. In a longer one, every client would give up.
const BACKLOG_TIME: Duration = Duration::from_millis(250);

/// A connection with a TLS handshake counts as this many. Otherwise slow responses make pools open connections, whose
/// handshakes make the responses slower.
const TLS_COST: usize = 8;

/// The largest `close_notify` record, that of TLS 1.2.
const CLOSE_NOTIFY_BYTES: usize = 31;

/// What the connections of a port use on top of TCP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encryption {
    /// Nothing.
    Plaintext,
    /// TLS.
    Tls,
}

/// The listener of a port for applications.
pub struct ClientListener {
    tcp: TcpListener,
    encryption: Encryption,
    port: Arc<QueuedPort>,
    waker: Arc<QueuedWaker>,
    /// The connections that the current turn may still accept.
    left_in_turn: usize,
    /// Since when the kernel's backlog has not been empty.
    backlog_since: Option<Instant>,
    backlog_length: usize,
    last_resize: Instant,
    /// The connections since then, except those whose clients had given up.
    accepted: usize,
}

impl ClientListener {
    /// Accepts connections whose input waits in `queue`.
    #[must_use]
    pub fn new(tcp: TcpListener, queue: Arc<ClientQueue>, encryption: Encryption) -> Self {
        let has_handshake = encryption == Encryption::Tls;
        let closing_bytes = if has_handshake { CLOSE_NOTIFY_BYTES } else { 0 };
        ClientListener {
            tcp,
            encryption,
            waker: QueuedWaker::new(&queue),
            port: Arc::new(QueuedPort {
                queue,
                closing_bytes,
                has_handshake,
                abandoned_in_backlog: AtomicUsize::new(0),
            }),
            left_in_turn: ACCEPTS_PER_TURN,
            backlog_since: None,
            backlog_length: BACKLOG,
            last_resize: Instant::now(),
            accepted: 0,
        }
    }

    async fn wait_for_turn(&mut self) {
        let queue = &self.port.queue;
        if queue.waiting() > 0 {
            self.waker.wait_for_turn().await;
        } else if queue.is_congested() || self.encryption == Encryption::Tls {
            yield_now().await;
        }
        let dropped = self.port.abandoned_in_backlog.swap(0, Ordering::Relaxed);
        self.accepted = self.accepted.saturating_sub(dropped);
        let cost = if self.encryption == Encryption::Tls { TLS_COST } else { 1 };
        self.left_in_turn = if queue.is_congested() {
            // Dropping is cheap, and no live client gets in before the others have left the backlog.
            CONGESTED_ACCEPTS_PER_TURN.div_ceil(cost) + 2 * dropped
        } else {
            (ACCEPTS_PER_TURN + queue.waiting() / WAITING_PER_ACCEPT) / cost
        };
    }

    fn resize_backlog(&mut self) {
        let elapsed = self.last_resize.elapsed();
        if elapsed < BACKLOG_TIME {
            return;
        }
        // Clients stop giving up because the backlog is short, so it stays short for as long as it does not drain.
        let is_standing = self.backlog_since.is_some_and(|since| since.elapsed() > BACKLOG_TIME);
        let length = if self.port.queue.is_congested() || (is_standing && self.backlog_length < BACKLOG) {
            let in_time = self.accepted as f64 * BACKLOG_TIME.div_duration_f64(elapsed);
            (in_time as usize).clamp(CONGESTED_ACCEPTS_PER_TURN, BACKLOG)
        } else {
            BACKLOG
        };
        if length != self.backlog_length && SockRef::from(&self.tcp).listen(length as i32).is_ok() {
            self.backlog_length = length;
        }
        self.last_resize = Instant::now();
        self.accepted = 0;
    }

    /// The next connection, its client, and how long it may have waited in the backlog.
    async fn next_connection(&mut self) -> io::Result<(TcpStream, SocketAddr, Duration)> {
        let accepted = poll_fn(|cx| {
            let accepted = self.tcp.poll_accept(cx);
            if accepted.is_pending() && tokio::task::coop::has_budget_remaining() {
                self.backlog_since = None;
            }
            accepted
        });
        let (stream, address) = accepted.await?;
        Ok((stream, address, self.backlog_since.get_or_insert_with(Instant::now).elapsed()))
    }
}

impl Acceptor for ClientListener {
    fn accept(&mut self, budget: WorkingMemory) -> BoxFuture<'_, io::Result<Opening>> {
        Box::pin(async {
            if self.left_in_turn == 0 {
                self.wait_for_turn().await;
            }
            self.resize_backlog();
            let (stream, address, waited) = self.next_connection().await?;
            self.left_in_turn -= 1;
            self.accepted += 1;
            if budget.covers_sockets() {
                bound_receive_buffer(&stream, budget.request_window());
            }
            let socket = prepare_socket(stream, budget, Some(address));
            let socket = QueuedSocket::new(socket, Arc::clone(&self.port), waited);
            let queued = Some(socket.waker());
            Ok(Box::pin(ready(Ok(Accepted { queued, address: Some(address), ..Accepted::new(socket) })))
                as Opening)
        })
    }
}

/// Linux would grow the buffer to megabytes for a fast client, and a request that then waits for memory would fill it.
/// Its size is fixed at once, because a buffer that shrinks later drops data that the client was invited to send.
fn bound_receive_buffer(stream: &TcpStream, window_bytes: usize) {
    if let Err(error) = SockRef::from(stream).set_recv_buffer_size(window_bytes) {
        tracing::debug!(%error, "a connection's receive buffer could not be limited");
    }
}
