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
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf, Take};

use crate::outgoing::calls::RunningCall;
use crate::preface::PeekedStream;
use crate::serving::{ConnectionService, MAX_HEAD_BYTES};

/// The length of a request.
#[derive(Clone, Copy)]
pub(super) struct Length {
    pub(super) head: usize,
    pub(super) body: u32,
}

/// Lets the router answer the next request of the stream, and sends the whole response. True if the connection stays
/// open after it.
pub(super) async fn answer(
    stream: &mut PeekedStream,
    length: Length,
    extensions: Extensions,
    call: RunningCall,
    service: ConnectionService,
) -> hyper::Result<bool> {
    let stays_open = Arc::new(OnceLock::new());
    let answered = Arc::clone(&stays_open);
    // Moved, not cloned: they may contain a large value, which the call drops if it has no memory for it.
    let extensions = Cell::new(extensions);
    let call = Cell::new(Some(call));
    let route = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().extend(extensions.take());
        let answered = Arc::clone(&answered);
        service.call_router(request, call.take()).inspect_ok(move |response| {
            answered.get_or_init(|| !response.headers().contains_key(CONNECTION));
        })
    });
    let mut builder = http1::Builder::new();
    if length.body > 0 {
        builder.max_buf_size(MAX_HEAD_BYTES as usize);
    }
    let mut borrowed = BorrowedStream(stream.take(length.head as u64 + u64::from(length.body)));
    {
        let mut http = pin!(builder.serve_connection(TokioIo::new(&mut borrowed), route));
        let ended = poll_fn(|cx| match http.as_mut().poll(cx) {
            Poll::Pending if stays_open.get().is_some() => Poll::Ready(None),
            polled => polled.map(Some),
        });
        if let Some(result) = ended.await {
            result?;
        } else {
            // The response head is already built, so this adds no `Connection: close`. hyper sends the rest.
            http.as_mut().graceful_shutdown();
            http.await?;
        }
    }
    // The rest of a body that the router has not read must not be taken for a request.
    Ok(stays_open.get() == Some(&true) && borrowed.0.limit() == 0)
}

/// A borrowed stream from which hyper reads exactly one request, and which it cannot close.
struct BorrowedStream<'a>(Take<&'a mut PeekedStream>);

impl AsyncRead for BorrowedStream<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.0.limit() > 0 {
            return Pin::new(&mut self.0).poll_read(cx, buf);
        }
        let stream = self.0.get_mut();
        // Pass on EOF, so that hyper cancels the call when the client leaves. Hide any pipelined request from it.
        if stream.peeked().is_empty() && ready!(stream.poll_peek(cx))? == 0 {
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
        Pin::new(self.0.get_mut()).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.get_ref().is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.0.get_mut()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}
