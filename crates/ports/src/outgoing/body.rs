//! The body of a tracked response.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use tokio::time::{Sleep, sleep};

use crate::outgoing::calls::{RunningCall, hold_data};
use crate::outgoing::{AttachedPermits, SMALL_BYTES, SendPermit, SendProgress, UnsentResponses};
use crate::peeked_body::size_after;
use groupcache_memory::working_memory::Charge;

/// How often a paused stream checks whether it may continue.
const PAUSE: Duration = Duration::from_millis(20);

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
    /// The memory of that frame, as far as no permit covers it.
    pub(super) charge: Option<Charge>,
    pub(super) pause: Option<Pin<Box<Sleep>>>,
}

impl TrackedBody {
    fn chunk(&mut self) -> Frame<Bytes> {
        let bytes = self.rest.split_to(self.rest.len().min(self.unsent.chunk_bytes()));
        let unsent = &self.unsent;
        let progress = self.progress.get_or_insert_with(|| unsent.start_sending(Vec::new())).clone();
        let charge = self.charge.take_if(|_| self.rest.is_empty());
        if self.rest.is_empty() {
            // Even an empty slice can keep the frame in memory.
            self.rest = Bytes::new();
        }
        Frame::data(Bytes::from_owner(Chunk { bytes, progress, _charge: charge }))
    }

    /// The permits of the response that is being sent.
    fn permits(&self) -> &[SendPermit] {
        self.progress.as_ref().map_or(&[], |progress| &progress.permits)
    }

    /// Whether this is a client's stream, and its next responses may have no permit.
    fn is_stream_without_permit(&self) -> bool {
        self.attached.is_some() && self.call.is_some() && self.permits().is_empty()
    }

    /// Pauses a stream while too much output is unsent. Clients that do not read lose their connections meanwhile.
    fn poll_uncongested(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.is_stream_without_permit() && self.unsent.budget().is_congested() {
            // The client is not to blame for this wait.
            self.progress = None;
            ready!(self.pause.get_or_insert_with(|| Box::pin(sleep(PAUSE))).as_mut().poll(cx));
            self.pause = None;
        }
        Poll::Ready(())
    }

    /// The data of a small frame.
    fn small(&mut self, data: Bytes) -> Bytes {
        if self.attached.is_some() {
            return data;
        }
        if let Some(progress) = &self.progress {
            progress.hold.advance(data.len());
        }
        // Copied, because a gRPC answer shares a buffer of 8 KiB.
        let data = Bytes::copy_from_slice(&data);
        match self.call.take_if(|_| self.unsent.is_behind()) {
            Some(call) => hold_data(&self.unsent, data, call),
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
        ready!(self.poll_uncongested(cx));
        let polled = Pin::new(&mut self.inner).poll_frame(cx);
        if polled.is_pending() {
            // An idle stream is not stalled. Pieces that are still being sent keep their own reference.
            self.progress = None;
            if let Some(call) = &mut self.call {
                call.stays_open();
            }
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
            Ok(data)
                if data.len() >= SMALL_BYTES
                    || (self.is_stream_without_permit() && self.unsent.is_behind()) =>
            {
                self.charge = self.unsent.charge_output(data.len(), self.permits());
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
    /// The last piece has the charge for the whole frame.
    _charge: Option<Charge>,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        self.progress.hold.advance(self.bytes.len());
    }
}
