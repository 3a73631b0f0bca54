//! Lets a gRPC removal read its message after its connection has closed.
//!
//! The HTTP/2 library then reports an error after the last data, even of a request that had arrived completely.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use http_body::{Frame, SizeHint};

/// A body that ends instead of failing. A gRPC message states its length, so an incomplete one is still rejected.
pub(super) struct RemovalBody(pub(super) Body);

impl http_body::Body for RemovalBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.0).poll_frame(cx));
        Poll::Ready(frame.filter(Result::is_ok))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}
