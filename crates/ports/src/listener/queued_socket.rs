//! A client's socket whose input waits in the [`ClientQueue`]. It notices a client that gives up there.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures::FutureExt;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf, Ready};
use tokio::task::coop::unconstrained;
use tokio::time::Instant;

use crate::client_queue::pauses::MIN_PAUSE;
use crate::client_queue::{ClientQueue, QueuedWaker};
use crate::io::Socket;

/// A client that closes its side sooner after a request has not timed out.
const MIN_TIMEOUT: Duration = Duration::from_millis(20);

/// After a longer wait, the client of a closed connection has probably left. Its input is still delivered, because it
/// may be a removal, or come from `printf … | nc`.
const ABANDONED_AFTER: Duration = Duration::from_millis(100);

/// What the sockets of one port share.
pub(crate) struct QueuedPort {
    pub(crate) queue: Arc<ClientQueue>,
    /// How much a client may send when it closes an idle connection.
    pub(crate) closing_bytes: usize,
    /// True if the first input of a connection is a handshake, and so contains no request.
    pub(crate) has_handshake: bool,
    /// The connections that were found abandoned at their first read, since the listener last asked.
    pub(crate) abandoned_in_backlog: AtomicUsize,
}

pub(crate) struct QueuedSocket {
    socket: Box<dyn Socket>,
    port: Arc<QueuedPort>,
    queued: Arc<QueuedWaker>,
    /// The task that is registered with `queued`.
    task: Waker,
    /// `queued` as a waker.
    waker: Waker,
    /// Until its first input is read: how long the connection may have waited to be accepted.
    backlog_wait: Option<Duration>,
    /// No pause of the process can end sooner.
    next_pause_end: Instant,
}

impl QueuedSocket {
    pub(crate) fn new(socket: Box<dyn Socket>, port: Arc<QueuedPort>, backlog_wait: Duration) -> Self {
        let queued = QueuedWaker::new(&port.queue);
        let waker = Waker::from(Arc::clone(&queued));
        QueuedSocket {
            socket,
            port,
            queued,
            task: Waker::noop().clone(),
            waker,
            backlog_wait: Some(backlog_wait),
            next_pause_end: Instant::now(),
        }
    }

    pub(crate) fn waker(&self) -> Arc<QueuedWaker> {
        Arc::clone(&self.queued)
    }

    /// Whether a pause of the process has just ended.
    fn was_paused(&mut self) -> bool {
        let now = Instant::now();
        if now >= self.next_pause_end {
            let Some(end) = self.port.queue.pauses.next_end(now) else { return true };
            self.next_pause_end = end;
        }
        false
    }

    /// After a read: records whether the client has left while its input waited. The end of a large request may still
    /// be with the client's kernel, so this looks again after each read, until the client gets a response.
    fn check_client(&mut self, queue_wait: Duration) {
        // A stall of a busy host is enough for a short wait in the backlog.
        if queue_wait >= ABANDONED_AFTER || self.backlog_wait >= Some(MIN_PAUSE) || self.was_paused() {
            self.queued.set_late(true);
        }
        if self.queued.is_late() && self.has_hung_up(true) {
            self.queued.mark_left();
        }
    }

    /// Whether the client has closed its side. The runtime knows that without a system call, unless the socket is new
    /// or that has only just happened.
    fn has_hung_up(&self, asks_kernel: bool) -> bool {
        if asks_kernel && matches!(SockRef::from(self.socket.tcp()).peek(&mut [MaybeUninit::uninit()]), Ok(0))
        {
            return true;
        }
        let readiness = unconstrained(self.socket.tcp().ready(Interest::READABLE)).now_or_never();
        readiness.is_some_and(|readiness| readiness.is_ok_and(Ready::is_read_closed))
    }
}

impl AsyncRead for QueuedSocket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.task.will_wake(cx.waker()) {
            this.task = cx.waker().clone();
            this.queued.register(&this.task);
        }
        let queue_wait = this.queued.take_wait();
        let before = buf.filled().len();
        ready!(Pin::new(&mut this.socket).poll_read(&mut Context::from_waker(&this.waker), buf))?;
        this.check_client(queue_wait);

        // After a read that fills its buffer, the end of the input may still be hidden behind the rest.
        let backlog_wait = if buf.remaining() == 0 { this.backlog_wait } else { this.backlog_wait.take() };
        let waited = queue_wait + backlog_wait.unwrap_or_default();
        let has_request = buf.filled().len() - before > this.port.closing_bytes;
        if waited < MIN_TIMEOUT || !has_request || !this.has_hung_up(backlog_wait.is_some()) {
            return Poll::Ready(Ok(()));
        }
        this.port.queue.note_abandoned();
        if waited < ABANDONED_AFTER {
            return Poll::Ready(Ok(()));
        }
        this.queued.mark_abandoned();
        if backlog_wait.is_some() {
            this.backlog_wait = None;
            this.port.abandoned_in_backlog.fetch_add(1, Ordering::Relaxed);
        }
        if backlog_wait.is_none() || !this.port.has_handshake {
            return Poll::Ready(Ok(()));
        }
        buf.set_filled(before);
        Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()))
    }
}

impl AsyncWrite for QueuedSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.queued.set_late(false);
        Pin::new(&mut self.socket).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.queued.set_late(false);
        Pin::new(&mut self.socket).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
