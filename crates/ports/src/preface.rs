//! Detects the protocol of a connection by its first bytes.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use bytes::{Buf, BufMut, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use crate::frames::HELLO;
use crate::io::BoxedIo;

/// The first bytes of every HTTP/2 connection.
pub(super) const HTTP2: &[u8; HELLO.len()] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Up to this size several buffers, such as a head and its short body, are copied into one: that is faster than a
/// vectored write.
const MAX_COPIED_BYTES: usize = 1 << 10;

/// Minimum buffer capacity for reading ahead.
const PEEK_BYTES: usize = 4 << 10;

/// The protocol of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    /// HTTP/1.1, or anything else that is neither of the others.
    Http1,
    /// HTTP/2 with prior knowledge, as gRPC uses it.
    Http2,
    /// Length-prefixed messages without HTTP, used only between nodes.
    Frames,
}

/// A connection whose next bytes were already read; its next reader gets them again.
pub(super) struct PeekedStream {
    peeked: BytesMut,
    stream: BoxedIo,
}

/// Reads just enough to know the protocol. A connection that ends before that is an error.
pub(super) async fn detect(mut stream: BoxedIo) -> io::Result<(Protocol, PeekedStream)> {
    let mut peeked = BytesMut::with_capacity(HTTP2.len());
    while peeked.len() < HTTP2.len() {
        let remaining = HTTP2.len() - peeked.len();
        let mut chunk = [0; HTTP2.len()];
        let read = stream.read(&mut chunk[..remaining]).await?;
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        peeked.extend_from_slice(&chunk[..read]);
        if peeked[..] != HTTP2[..peeked.len()] && peeked[..] != HELLO[..peeked.len()] {
            return Ok((Protocol::Http1, PeekedStream { peeked, stream }));
        }
    }
    let protocol = if peeked[..] == HTTP2[..] { Protocol::Http2 } else { Protocol::Frames };
    Ok((protocol, PeekedStream { peeked, stream }))
}

impl PeekedStream {
    /// The bytes that were already read.
    pub(super) fn peeked(&self) -> &[u8] {
        &self.peeked
    }

    /// Drops the first of these bytes.
    pub(super) fn consume(&mut self, count: usize) {
        self.peeked.advance(count);
    }

    /// Reads more bytes into the peek buffer, and returns how many; 0 means EOF.
    pub(super) fn poll_peek(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.peeked.capacity() - self.peeked.len() < PEEK_BYTES / 2 || self.peeked.is_empty() {
            self.peeked.reserve(PEEK_BYTES);
        }
        pin!(self.stream.read_buf(&mut self.peeked)).poll(cx)
    }

    /// The approximate size of the peek buffer.
    pub(super) fn buffer_bytes(&self) -> usize {
        self.peeked.capacity().next_multiple_of(PEEK_BYTES)
    }

    /// Frees the peek buffer if it is empty.
    pub(super) fn free_buffer(&mut self) {
        if self.peeked.is_empty() {
            self.peeked = BytesMut::new();
        }
    }

    /// The connection without the bytes that were already read.
    pub(super) fn into_inner(self) -> BoxedIo {
        self.stream
    }
}

impl AsyncRead for PeekedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.peeked.has_remaining() {
            let count = self.peeked.len().min(buf.remaining());
            buf.put_slice(&self.peeked[..count]);
            self.peeked.advance(count);
            self.free_buffer();
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for PeekedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes = bufs.iter().map(|buf| buf.len()).sum();
        if bufs.len() == 1 || bytes > MAX_COPIED_BYTES {
            return Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        }
        let mut together = [0; MAX_COPIED_BYTES];
        let mut remaining = &mut together[..];
        bufs.iter().for_each(|buf| remaining.put_slice(buf));
        Pin::new(&mut self.stream).poll_write(cx, &together[..bytes])
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
