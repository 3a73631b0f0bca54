//! Reserves memory for each message of a gRPC stream while it arrives, and limits how long that may take.
//!
//! Otherwise a few clients that never finish their messages could fill any amount of memory until their connections
//! reach their maximum age. Complete messages are counted by the handler of the stream, because a stream may never end.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use tonic::Status;

use crate::calls::incoming::{BudgetExhausted, Incoming, Reservation};
use crate::calls::responses::status;
use crate::grpc::{PREFIX_BYTES, SizeLimits, compression};

/// Rejects messages for which there is not enough memory. Larger ones than `max_message_bytes` are left to tonic.
pub(crate) async fn reserve_memory(
    State((incoming, max_message_bytes)): State<(Incoming, usize)>,
    request: Request,
    next: Next,
) -> Response {
    let with_reservation = |inner| {
        let reservation = incoming.reservation();
        Body::new(StreamBody {
            inner,
            reservation,
            max_message_bytes,
            received: 0,
            prefix: [0; PREFIX_BYTES],
        })
    };
    let limits = SizeLimits { bytes: max_message_bytes, value: None };
    let serve = |request: Request| next.run(request.map(with_reservation));
    compression::decompress(request, &incoming, limits, serve).await
}

/// The body of a stream of gRPC messages.
struct StreamBody {
    inner: Body,
    /// Memory for the incomplete message.
    reservation: Reservation,
    /// The largest message.
    max_message_bytes: usize,
    /// Bytes received of the incomplete message, with its prefix.
    received: usize,
    prefix: [u8; PREFIX_BYTES],
}

impl StreamBody {
    /// Reads the lengths of the messages in these bytes, and reserves memory for the last message if it is incomplete.
    fn receive(&mut self, mut data: &[u8]) -> Result<(), BudgetExhausted> {
        while !data.is_empty() {
            let missing = PREFIX_BYTES.saturating_sub(self.received).min(data.len());
            let (prefix, rest) = data.split_at(missing);
            for (to, from) in self.prefix.iter_mut().skip(self.received).zip(prefix) {
                *to = *from;
            }
            self.received += missing;
            if self.received < PREFIX_BYTES {
                return Ok(());
            }
            let [_, length @ ..] = self.prefix;
            let message = u32::from_be_bytes(length) as usize;
            if message > self.max_message_bytes {
                // tonic rejects the message with its own error, without reading it.
                return Ok(());
            }
            let total = PREFIX_BYTES + message;
            let (part, rest) = rest.split_at(rest.len().min(total - self.received));
            self.received += part.len();
            if self.received < total {
                return self.reservation.grow_to(total as u64);
            }
            self.received = 0;
            self.reservation.stop_waiting();
            self.reservation.release();
            data = rest;
        }
        Ok(())
    }
}

impl http_body::Body for StreamBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let refused = |status: Status| Poll::Ready(Some(Err(axum::Error::new(status))));
        let polled = Pin::new(&mut self.inner).poll_frame(cx);
        match &polled {
            Poll::Ready(Some(Ok(frame))) => {
                if let Some(data) = frame.data_ref()
                    && let Err(exhausted) = self.receive(data)
                {
                    return refused(status(&exhausted.into()));
                }
            }
            Poll::Pending if self.received > 0 => {
                let received = self.received;
                let receive_error = ready!(self.reservation.poll_timeout(received, cx));
                let text = format!("a message of this stream {receive_error}");
                return refused(Status::deadline_exceeded(text));
            }
            Poll::Ready(_) | Poll::Pending => {}
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
