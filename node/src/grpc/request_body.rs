//! Reserves memory for each message of a gRPC call before it is read, and limits how long it may take to arrive.
//!
//! The message of a unary call keeps its memory until the response. That of a stream has it only while it arrives,
//! because a stream may never end. Its handler counts it from then on.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use groupcache_ports::deadlines::Timing;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;

use crate::calls::CallError;
use crate::calls::incoming::{Incoming, Reservation};
use crate::calls::responses::status;
use crate::grpc::{PREFIX_BYTES, SizeLimits, compression};

/// The middleware of unary calls.
pub(crate) async fn reserve_for_call(
    State((incoming, limits)): State<(Incoming, SizeLimits)>,
    request: Request,
    next: Next,
) -> Response {
    // Each method has a queue of its own, so that a RemoveMany does not wait for reads.
    let reservation = incoming.request(request.uri().path(), Timing::of(request.extensions()).deadline());
    serve(request, reservation, limits, next).await
}

/// The middleware of streams.
pub(crate) async fn reserve_for_messages(
    State((incoming, max_message_bytes)): State<(Incoming, usize)>,
    request: Request,
    next: Next,
) -> Response {
    serve(request, incoming.messages(), SizeLimits { bytes: max_message_bytes, value: None }, next).await
}

async fn serve(request: Request, mut reservation: Reservation, limits: SizeLimits, next: Next) -> Response {
    reservation.note_client(request.extensions());
    // The handler of a unary call keeps its message for longer than the body. The lock is never contended.
    let reservation = Arc::new(Mutex::new(reservation));
    if compression::is_encoded(&request) {
        return compression::decompress(request, &reservation, limits, next).await;
    }
    let with_reservation = |inner| {
        Body::new(RequestBody {
            inner,
            reservation: Arc::clone(&reservation),
            limits,
            received: 0,
            prefix: [0; PREFIX_BYTES],
            waiting: None,
        })
    };
    next.run(request.map(with_reservation)).await
}

/// The messages of a call that is not compressed.
struct RequestBody {
    inner: Body,
    reservation: Arc<Mutex<Reservation>>,
    limits: SizeLimits,
    /// Bytes received of the incomplete message, with its prefix.
    received: usize,
    prefix: [u8; PREFIX_BYTES],
    /// A frame that is passed on once its message has this much memory.
    waiting: Option<(Frame<Bytes>, usize)>,
}

impl RequestBody {
    /// Reads the lengths of the messages in these bytes. Returns the memory for the last one: all of it, because of two
    /// messages that each have memory for one half, neither could finish.
    fn receive(&mut self, mut data: &[u8]) -> Result<usize, CallError> {
        let mut needed = 0;
        while !data.is_empty() {
            let missing = PREFIX_BYTES.saturating_sub(self.received).min(data.len());
            let (prefix, rest) = data.split_at(missing);
            for (to, from) in self.prefix.iter_mut().skip(self.received).zip(prefix) {
                *to = *from;
            }
            self.received += missing;
            if self.received < PREFIX_BYTES {
                break;
            }
            let [_, length @ ..] = self.prefix;
            let message = u32::from_be_bytes(length) as usize;
            if message > self.limits.bytes {
                self.reservation.lock().count_too_large();
                return match self.limits.value {
                    Some(limit) => Err(CallError::ValueTooLarge { bytes: None, limit }),
                    // tonic rejects the message with its own error, without reading it.
                    None => Ok(0),
                };
            }
            needed = PREFIX_BYTES + message;
            let (part, rest) = rest.split_at(rest.len().min(needed - self.received));
            self.received += part.len();
            if self.received == needed {
                self.received = 0;
                if self.reservation.lock().end_message() {
                    needed = 0;
                }
            }
            data = rest;
        }
        Ok(needed)
    }
}

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.waiting.is_none() {
            let frame = match Pin::new(&mut self.inner).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) => frame,
                Poll::Pending if self.received > 0 => {
                    let mut reservation = self.reservation.lock();
                    let error = ready!(reservation.poll_timeout(self.received, cx));
                    return Poll::Ready(Some(Err(axum::Error::new(compression::late(error, &reservation)))));
                }
                other => return other,
            };
            let needed = self.receive(frame.data_ref().map_or(&[], |data| data)).map_err(refused)?;
            if needed == 0 {
                return Poll::Ready(Some(Ok(frame)));
            }
            self.waiting = Some((frame, needed));
        }
        if let Some((_, needed)) = self.waiting {
            ready!(self.reservation.lock().poll_grow_to(needed, cx)).map_err(refused)?;
        }
        Poll::Ready(self.waiting.take().map(|(frame, _)| Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.waiting.is_none() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.waiting.is_some() { SizeHint::new() } else { self.inner.size_hint() }
    }
}

fn refused(error: impl Into<CallError>) -> axum::Error {
    axum::Error::new(status(&error.into()))
}
