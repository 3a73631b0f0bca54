//! The body of a tracked response.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use http_body::{Frame, SizeHint};

use crate::outgoing::calls::RunningCall;
use crate::outgoing::{AttachedPermits, CHUNK_BYTES, SMALL_BYTES, SendProgress, UnsentResponses};
use crate::peeked_body::size_after;

/// A response body that is sent in pieces, each of which reports when it was sent.
pub(super) struct TrackedBody {
    pub(super) inner: Body,
    pub(super) unsent: UnsentResponses,
    pub(super) progress: Option<Arc<SendProgress>>,
    /// Permits of the responses in the next frames.
    pub(super) attached: Option<AttachedPermits>,
    pub(super) call: Option<RunningCall>,
    /// The rest of the frame that is being sent.
    pub(super) rest: Bytes,
}

impl TrackedBody {
    fn chunk(&mut self) -> Frame<Bytes> {
        let bytes = self.rest.split_to(self.rest.len().min(CHUNK_BYTES));
        let unsent = &self.unsent;
        let progress = self.progress.get_or_insert_with(|| unsent.start_sending(Vec::new())).clone();
        Frame::data(Bytes::from_owner(Chunk { bytes, progress }))
    }

    /// The data of a small frame.
    fn small(&mut self, data: Bytes) -> Bytes {
        if self.attached.is_some() {
            return data;
        }
        if let Some(progress) = &self.progress {
            progress.touch();
        }
        // Copied, because a gRPC answer shares a buffer of 8 KiB.
        let data = Bytes::copy_from_slice(&data);
        match self.call.take_if(|_| self.unsent.is_behind()) {
            Some(call) => self.unsent.hold_data(data, call),
            None => data,
        }
    }
}

impl http_body::Body for TrackedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if !self.rest.is_empty() {
            return Poll::Ready(Some(Ok(self.chunk())));
        }
        let polled = Pin::new(&mut self.inner).poll_frame(cx);
        if polled.is_pending() {
            // An idle stream is not stalled. Pieces that are still being sent keep their own reference.
            self.progress = None;
        }
        let frame = match ready!(polled) {
            Some(Ok(frame)) => frame,
            other => return Poll::Ready(other),
        };
        let permits = self.attached.as_ref().map(AttachedPermits::take).unwrap_or_default();
        if !permits.is_empty() {
            // This frame contains all responses that were added since the last one.
            self.progress = Some(self.unsent.start_sending(permits));
        }
        Poll::Ready(Some(Ok(match frame.into_data() {
            Ok(data) if data.len() >= SMALL_BYTES => {
                self.rest = data;
                self.chunk()
            }
            Ok(data) => Frame::data(self.small(data)),
            Err(frame) => frame,
        })))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        size_after(&self.rest, &self.inner.size_hint())
    }
}

/// A piece of a response; dropped when the operating system has taken it.
struct Chunk {
    bytes: Bytes,
    progress: Arc<SendProgress>,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        self.progress.touch();
    }
}
