//! Tracks inbound traffic on an HTTP/2 connection, to detect a peer that is connected but unresponsive.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;

/// The inbound activity of one connection.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    reads: AtomicU64,
    first_read: Notify,
    has_goaway: AtomicBool,
}

impl Activity {
    /// The number of reads so far; it grows whenever anything arrives.
    pub(crate) fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }

    /// True once the peer has announced a graceful shutdown with GOAWAY.
    pub(crate) fn has_goaway(&self) -> bool {
        self.has_goaway.load(Ordering::Relaxed)
    }

    /// Waits for the first bytes. Only one task may wait.
    pub(crate) async fn wait_for_first_read(&self) {
        while self.reads() == 0 {
            self.first_read.notified().await;
        }
    }
}

/// A stream that records its [`Activity`].
pub(crate) struct MonitoredStream<T> {
    inner: T,
    activity: Arc<Activity>,
    goaway_detector: GoawayDetector,
}

impl<T> MonitoredStream<T> {
    pub(crate) fn new(inner: T, activity: Arc<Activity>) -> Self {
        MonitoredStream { inner, activity, goaway_detector: GoawayDetector::default() }
    }
}

/// Finds GOAWAY frames (RFC 9113, 6.8) in the received bytes. The h2 crate does not report them if the connection
/// breaks afterwards.
#[derive(Debug, Default)]
struct GoawayDetector {
    /// The header of the current frame, and for a GOAWAY its fixed fields.
    head: [u8; HEAD_BYTES + GOAWAY_BYTES],
    filled: usize,
    /// Bytes of the frame that are still to be skipped.
    to_skip: usize,
}

const HEAD_BYTES: usize = 9;
/// The last processed stream and an error code.
const GOAWAY_BYTES: usize = 8;
const GOAWAY: u8 = 7;

impl GoawayDetector {
    /// Processes received bytes. True if they complete a GOAWAY without an error.
    fn process(&mut self, mut bytes: &[u8]) -> bool {
        let mut found = false;
        while !bytes.is_empty() {
            if self.to_skip > 0 {
                let skipped = self.to_skip.min(bytes.len());
                (self.to_skip, bytes) = (self.to_skip - skipped, &bytes[skipped..]);
                continue;
            }
            let is_goaway = self.filled >= HEAD_BYTES;
            let needed = if is_goaway { self.head.len() } else { HEAD_BYTES };
            let copied = (needed - self.filled).min(bytes.len());
            self.head[self.filled..self.filled + copied].copy_from_slice(&bytes[..copied]);
            (self.filled, bytes) = (self.filled + copied, &bytes[copied..]);
            if self.filled < needed {
                continue;
            }
            let [a, b, c, kind, ..] = self.head;
            let length = u32::from_be_bytes([0, a, b, c]) as usize;
            if is_goaway {
                found |= self.head[needed - 4..] == [0; 4];
                self.filled = 0;
                self.to_skip = length - GOAWAY_BYTES;
            } else if kind != GOAWAY || length < GOAWAY_BYTES {
                self.filled = 0;
                self.to_skip = length;
            }
        }
        found
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for MonitoredStream<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = ready!(Pin::new(&mut self.inner).poll_read(cx, buf));
        let received = &buf.filled()[before..];
        if self.goaway_detector.process(received) {
            self.activity.has_goaway.store(true, Ordering::Relaxed);
        }
        if !received.is_empty() && self.activity.reads.fetch_add(1, Ordering::Relaxed) == 0 {
            self.activity.first_read.notify_one();
        }
        Poll::Ready(read)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for MonitoredStream<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
        [&[0, 0, payload.len() as u8, kind, 0, 0, 0, 0, 0][..], payload].concat()
    }

    #[test]
    fn a_goaway_without_an_error_is_found_however_reads_are_split() {
        let regular = frame(GOAWAY, &[127, 255, 255, 255, 0, 0, 0, 0, b'b', b'y', b'e']);
        let error = frame(GOAWAY, &[0, 0, 0, 1, 0, 0, 0, 2]);
        // Including data that looks like a GOAWAY.
        let others = [frame(4, &[]), frame(0, &regular), frame(6, &[GOAWAY; 8])].concat();
        for (bytes, expected) in [
            ([&others[..], &regular, &others].concat(), true),
            ([&others[..], &error, &others].concat(), false),
            ([&error[..], &regular].concat(), true),
            (others.clone(), false),
        ] {
            for size in 1..=bytes.len() {
                let mut detector = GoawayDetector::default();
                let found = bytes.chunks(size).filter(|read| detector.process(read)).count();
                assert_eq!(found > 0, expected, "{size} bytes per read");
            }
        }
    }
}
