//! Write coalescing for HTTP/2 connections: responses that are ready together are sent together.
//!
//! The HTTP/2 library flushes its stream before it accepts each call. Without coalescing, every immediate response
//! would cost its own system call, and often its own packet.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::http2::paced_input::{PacedInput, ReadProgress};
use crate::http2::unread_input::UnreadInput;
use crate::outgoing::calls::HeldAnswer;
use crate::outgoing::{SMALL_BYTES, UnsentResponses};

/// Maximum bytes to buffer. Beyond that, writes wait until the kernel accepts the data.
const MAX_BYTES: usize = 16 << 10;

/// Buffer capacity that a connection retains for later responses.
const KEPT_BYTES: usize = 2 << 10;

/// A stream that buffers small writes until [`CoalescingStream::poll_send`]. Cheap to clone; clones share it.
pub(crate) struct CoalescingStream<S>(Arc<Mutex<Inner<S>>>);

struct Inner<S> {
    stream: S,
    responses: UnsentResponses,
    input: PacedInput,
    /// Set while the socket is full because the client is not reading.
    held: Option<HeldAnswer>,
    unsent: Vec<u8>,
    /// Something was written to the stream since it was flushed. It may have a buffer of its own.
    is_unflushed: bool,
}

impl<S> Clone for CoalescingStream<S> {
    fn clone(&self) -> Self {
        CoalescingStream(Arc::clone(&self.0))
    }
}

impl<S: AsyncWrite + Unpin> CoalescingStream<S> {
    /// The stream of a connection with these responses.
    pub(crate) fn new(stream: S, responses: UnsentResponses, input: Arc<UnreadInput>) -> Self {
        let inner = Inner {
            stream,
            input: PacedInput::new(responses.clone(), input),
            responses,
            held: None,
            unsent: Vec::new(),
            is_unflushed: false,
        };
        CoalescingStream(Arc::new(Mutex::new(inner)))
    }

    /// See [`PacedInput::end_reading`].
    pub(super) fn end_reading(&self, waiting_calls: usize) -> ReadProgress {
        self.0.lock().input.end_reading(waiting_calls)
    }

    /// Charges for what was read, before a call in the same task consumes it.
    pub(crate) fn note_input(&self) {
        self.0.lock().input.charge();
    }

    /// Sends everything that was written.
    pub(crate) fn poll_send(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut inner = self.0.lock();
        inner.input.charge();
        ready!(inner.poll_write_buffered(cx))?;
        if inner.is_unflushed {
            ready!(Pin::new(&mut inner.stream).poll_flush(cx))?;
            inner.is_unflushed = false;
        }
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
            self.held = Some(HeldAnswer::new(&self.responses, None));
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CoalescingStream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let inner = &mut *self.0.lock();
        inner.input.poll_read(Pin::new(&mut inner.stream), cx, buf)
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
