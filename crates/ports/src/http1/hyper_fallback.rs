//! Falls back to hyper for one plain request, and then returns the connection to the fast path.

use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use futures::TryFutureExt;
use http::header::CONNECTION;
use http::{Extensions, Request};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::preface::PeekedStream;
use crate::serving::ConnectionService;

/// Lets the router answer the request in the next `bytes` of the stream, and sends the whole response. True if the
/// connection stays open after it.
pub(super) async fn answer(
    stream: &mut PeekedStream,
    bytes: usize,
    extensions: Extensions,
    service: ConnectionService,
) -> hyper::Result<bool> {
    let stays_open = Arc::new(OnceLock::new());
    let answered = Arc::clone(&stays_open);
    // Moved, not cloned: they may contain a large value, which the call drops if it has no memory for it.
    let extensions = Cell::new(extensions);
    let route = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().extend(extensions.take());
        let answered = Arc::clone(&answered);
        service.call_router(request).inspect_ok(move |response| {
            answered.get_or_init(|| !response.headers().contains_key(CONNECTION));
        })
    });
    let borrowed = TokioIo::new(BorrowedStream { stream, unread: bytes });
    let mut http = pin!(http1::Builder::new().serve_connection(borrowed, route));
    let ended = poll_fn(|cx| match http.as_mut().poll(cx) {
        Poll::Pending if stays_open.get().is_some() => Poll::Ready(None),
        polled => polled.map(Some),
    });
    if let Some(result) = ended.await {
        result?;
    } else {
        // The response head is already built, so this adds no `Connection: close`. hyper sends the rest and returns.
        http.as_mut().graceful_shutdown();
        http.await?;
    }
    Ok(stays_open.get() == Some(&true))
}

/// A borrowed stream from which hyper reads exactly one request, and which it cannot close.
struct BorrowedStream<'a> {
    stream: &'a mut PeekedStream,
    /// The bytes of the request that hyper has not read.
    unread: usize,
}

impl AsyncRead for BorrowedStream<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread > 0 {
            let count = self.unread.min(buf.remaining());
            buf.put_slice(&self.stream.peeked()[..count]);
            self.stream.consume(count);
            self.unread -= count;
            return Poll::Ready(Ok(()));
        }
        // Pass on EOF, so that hyper cancels the call when the client leaves. Hide any pipelined request from it.
        if self.stream.peeked().is_empty() && ready!(self.stream.poll_peek(cx))? == 0 {
            return Poll::Ready(Ok(()));
        }
        // The response wakes the task.
        Poll::Pending
    }
}

impl AsyncWrite for BorrowedStream<'_> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}
