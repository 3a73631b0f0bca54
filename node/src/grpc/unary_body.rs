//! Reserves memory for the message of a unary gRPC call, from its first bytes until the response.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;

use crate::calls::CallError;
use crate::calls::incoming::{Incoming, Reservation};
use crate::calls::responses::status;
use crate::grpc::{PREFIX_BYTES, SizeLimits, compression};

/// Rejects a call if there is not enough memory for its message.
pub(crate) async fn reserve_memory(
    State((incoming, limits)): State<(Incoming, SizeLimits)>,
    request: Request,
    next: Next,
) -> Response {
    let reservation = Arc::new(Mutex::new(incoming.reservation()));
    let with_reservation = |inner| {
        Body::new(UnaryBody {
            inner,
            reservation: Arc::clone(&reservation),
            limits,
            received: 0,
            prefix: [0; PREFIX_BYTES],
        })
    };
    let serve = |request: Request| next.run(request.map(with_reservation));
    let response = compression::decompress(request, &incoming, limits, serve).await;
    // The handler has kept the message until now, longer than the body.
    drop(reservation);
    response
}

/// The body of a unary gRPC call.
struct UnaryBody {
    inner: Body,
    /// Never contended: one task uses it at a time.
    reservation: Arc<Mutex<Reservation>>,
    limits: SizeLimits,
    received: usize,
    prefix: [u8; PREFIX_BYTES],
}

impl UnaryBody {
    /// Reserves memory for the whole message as soon as its length is known: of two messages that each have memory for
    /// one half, neither could finish.
    fn reserve_for(&mut self, data: &Bytes) -> Result<(), CallError> {
        for (to, from) in self.prefix.iter_mut().skip(self.received).zip(data) {
            *to = *from;
        }
        self.received += data.len();
        let [_, length @ ..] = self.prefix;
        let message = if self.received >= PREFIX_BYTES { u32::from_be_bytes(length) as usize } else { 0 };
        if message > self.limits.bytes {
            return match self.limits.value {
                Some(limit) => Err(CallError::ValueTooLarge { bytes: None, limit }),
                // tonic rejects the message with its own error.
                None => Ok(()),
            };
        }
        let bytes = self.received.max(message + PREFIX_BYTES);
        Ok(self.reservation.lock().grow_to(bytes as u64)?)
    }
}

impl http_body::Body for UnaryBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Poll::Ready(polled) = Pin::new(&mut self.inner).poll_frame(cx) else {
            let receive_error = ready!(self.reservation.lock().poll_timeout(self.received, cx));
            return Poll::Ready(Some(Err(axum::Error::new(status(&receive_error.into())))));
        };
        if let Some(Ok(frame)) = &polled
            && let Some(data) = frame.data_ref()
            && let Err(error) = self.reserve_for(data)
        {
            return Poll::Ready(Some(Err(axum::Error::new(status(&error)))));
        }
        Poll::Ready(polled)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
