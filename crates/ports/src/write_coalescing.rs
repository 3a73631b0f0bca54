//! Write coalescing for HTTP/2 connections: responses that are ready together are sent together.
//!
//! The HTTP/2 library flushes its stream before it accepts each call. Without coalescing, every immediate response
//! would cost its own system call, and often its own packet.

use std::io::{self, IoSlice};
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use crate::outgoing::calls::HeldAnswer;
use crate::outgoing::{SMALL_BYTES, UnsentResponses};
use crate::read_ahead::ReadAhead;
use crate::unread_input::UnreadInput;

/// Maximum bytes to buffer. Beyond that, writes wait until the kernel accepts the data.
const MAX_BYTES: usize = 16 << 10;

/// The input per turn while memory is short. It is charged after the turn, so the connection cannot pause sooner.
const LOW_BUDGET_READ_BYTES: usize = 2 << 10;

/// Buffer capacity that a connection retains for later responses.
const KEPT_BYTES: usize = 2 << 10;

/// How often a connection with too much unread input checks whether it may read again.
const PAUSE: Duration = Duration::from_millis(20);

/// How long it may stay paused. Its calls may be waiting for a window update that is behind that input.
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// A stream that buffers small writes until [`CoalescingStream::poll_send`]. Cheap to clone; clones share it.
pub(super) struct CoalescingStream<S>(Arc<Mutex<Inner<S>>>);

struct Inner<S> {
    stream: S,
    responses: UnsentResponses,
    input: Arc<UnreadInput>,
    pause: Option<Pause>,
    /// The bytes read since the last [`CoalescingStream::poll_send`]. By the next one, their calls have started.
    received: usize,
    read_ahead: ReadAhead,
    /// Set while the socket is full because the client is not reading.
    held: Option<HeldAnswer>,
    unsent: Vec<u8>,
    /// Something was written to the stream since it was flushed. It may have a buffer of its own.
    is_unflushed: bool,
    /// Since the last call of [`CoalescingStream::end_reading`].
    progress: Input,
}

/// What the HTTP/2 library has read in one poll.
#[derive(Clone, Copy)]
pub(super) enum Input {
    Nothing,
    Some,
    /// New calls, and all that has arrived. It gets no more until they have started, so that calls which replace them
    /// do not count as concurrent.
    All,
    /// New calls, but not what follows them. Nothing wakes the library for the rest, so it must be polled again.
    Part,
}

struct Pause {
    since: Instant,
    timer: Pin<Box<Sleep>>,
}

impl<S> Clone for CoalescingStream<S> {
    fn clone(&self) -> Self {
        CoalescingStream(Arc::clone(&self.0))
    }
}

impl<S: AsyncWrite + Unpin> CoalescingStream<S> {
    /// The stream of a connection with these responses.
    pub(super) fn new(stream: S, responses: UnsentResponses, input: Arc<UnreadInput>) -> Self {
        let inner = Inner {
            stream,
            read_ahead: ReadAhead::new(responses.budget()),
            responses,
            input,
            pause: None,
            held: None,
            unsent: Vec::new(),
            is_unflushed: false,
            progress: Input::Nothing,
            received: 0,
        };
        CoalescingStream(Arc::new(Mutex::new(inner)))
    }

    /// Must follow each poll of the library, with the number of calls that wait for their messages.
    pub(super) fn end_reading(&self, waiting_calls: usize) -> Input {
        let mut inner = self.0.lock();
        let progress = mem::replace(&mut inner.progress, Input::Nothing);
        if inner.read_ahead.has_unstarted() {
            let open_calls = inner.responses.calls() + waiting_calls;
            inner.read_ahead.note_started(open_calls);
        }
        progress
    }

    /// Charges for what was read, before a call in the same task consumes it.
    pub(super) fn note_input(&self) {
        self.0.lock().note_input();
    }

    /// Sends everything that was written.
    pub(super) fn poll_send(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut inner = self.0.lock();
        inner.note_input();
        ready!(inner.poll_write_buffered(cx))?;
        if inner.is_unflushed {
            ready!(Pin::new(&mut inner.stream).poll_flush(cx))?;
            inner.is_unflushed = false;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S> Inner<S> {
    fn note_input(&mut self) {
        self.input.note_received(mem::take(&mut self.received));
    }

    /// Waits until there is memory for more input.
    fn poll_may_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.input.is_full() {
            let now = Instant::now();
            let pause = self.pause.get_or_insert_with(|| Pause { since: now, timer: Box::pin(sleep(PAUSE)) });
            if now >= pause.since + MAX_PAUSE {
                return Poll::Ready(Err(io::ErrorKind::OutOfMemory.into()));
            }
            ready!(pause.timer.as_mut().poll(cx));
            pause.timer.as_mut().reset(now + PAUSE);
        }
        self.pause = None;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> Inner<S> {
    fn poll_write_buffered(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            let written = Pin::new(&mut self.stream).poll_write(cx, &self.unsent);
            let written = ready!(self.note_write(written))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.unsent.drain(..written);
            self.is_unflushed = true;
        }
        self.unsent.shrink_to(KEPT_BYTES);
        Poll::Ready(Ok(()))
    }

    fn note_write<T>(&mut self, written: Poll<T>) -> Poll<T> {
        if written.is_ready() {
            self.held = None;
        } else if self.held.is_none() {
            self.held = Some(self.responses.hold(None));
        }
        written
    }
}

impl<S: AsyncRead + Unpin> Inner<S> {
    fn poll_input(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_may_read(cx))?;
        if self.read_ahead.has_deferred() {
            self.read_ahead.read_deferred(buf);
            return Poll::Ready(Ok(()));
        }
        let before = buf.filled().len();
        if !self.responses.budget().is_low() {
            ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        } else if self.received == 0 {
            let mut chunk =
                ReadBuf::new(buf.initialize_unfilled_to(buf.remaining().min(LOW_BUDGET_READ_BYTES)));
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut chunk))?;
            let read = chunk.filled().len();
            buf.advance(read);
        } else {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.read_ahead.defer_excess(buf, before);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CoalescingStream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let inner = &mut *self.0.lock();
        if matches!(inner.progress, Input::All | Input::Part) {
            return Poll::Pending;
        }
        let before = buf.filled().len();
        let polled = inner.poll_input(cx, buf);
        let read = buf.filled().len() - before;
        if read > 0 {
            inner.progress = Input::Some;
            inner.received += read;
        } else if inner.read_ahead.has_unstarted() {
            // The end of the input must also wait: the library would drop these calls, but a removal has to run even
            // if its client has left. The socket reports its end again.
            inner.progress = if polled.is_ready() { Input::Part } else { Input::All };
            return Poll::Pending;
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CoalescingStream<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut inner = self.0.lock();
        let bytes = bufs.iter().map(|buf| buf.len()).sum();
        if bytes >= SMALL_BYTES || inner.unsent.len() + bytes > MAX_BYTES {
            ready!(inner.poll_write_buffered(cx))?;
        }
        if bytes >= SMALL_BYTES {
            // Not copied, because a large response must count against the budget until the kernel has accepted it.
            inner.is_unflushed = true;
            let written = Pin::new(&mut inner.stream).poll_write_vectored(cx, bufs);
            return inner.note_write(written);
        }
        bufs.iter().for_each(|buf| inner.unsent.extend_from_slice(buf));
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.0.lock().stream.is_write_vectored()
    }

    /// Does nothing: the connection sends once it has no more work.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.0.lock().stream).poll_shutdown(cx)
    }
}
