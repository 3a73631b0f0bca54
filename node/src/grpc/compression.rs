//! Decompresses the messages of gRPC clients that use gzip.
//!
//! tonic can do that too, but only after the memory for a message was reserved by its compressed size.

use std::future::poll_fn;
use std::io::Read;
use std::sync::Arc;

use axum::body::{Body, BodyDataStream};
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use bytes::{Buf, Bytes};
use flate2::bufread::MultiGzDecoder;
use futures::{StreamExt, stream};
use http::{HeaderName, HeaderValue};
use parking_lot::Mutex;
use tonic::Status;

use crate::calls::CallError;
use crate::calls::incoming::{ReceiveError, Reservation};
use crate::calls::responses::status;
use crate::grpc::{PREFIX_BYTES, SizeLimits};

const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");

/// The first byte of a compressed message.
const COMPRESSED: u8 = 1;

/// A message is decompressed in steps that double from the first size to the second. Each reserves its memory first.
const MIN_STEP_BYTES: usize = 1 << 10;
const MAX_STEP_BYTES: usize = 256 << 10;

/// Whether the call's messages may be compressed.
pub(super) fn is_encoded(request: &Request) -> bool {
    request.headers().get(ENCODING).is_some_and(|encoding| encoding != "identity")
}

/// Passes a request on as if its client did not compress.
pub(super) async fn decompress(
    mut request: Request,
    reservation: &Arc<Mutex<Reservation>>,
    limits: SizeLimits,
    next: Next,
) -> Response {
    let Some(encoding) = request.headers_mut().remove(ENCODING) else { return next.run(request).await };
    let mut response = if encoding == "gzip" {
        next.run(request.map(|body| decompressed(body, Arc::clone(reservation), limits))).await
    } else {
        Status::unimplemented(format!(
            "the grpc-encoding {encoding:?} is not supported: use gzip or identity"
        ))
        .into_http()
    };
    response.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip,identity"));
    response
}

fn decompressed(body: Body, reservation: Arc<Mutex<Reservation>>, limits: SizeLimits) -> Body {
    let messages = Messages { body: body.into_data_stream(), unread: Bytes::new(), reservation, limits };
    let messages = stream::try_unfold(messages, |mut messages| async move {
        Ok::<_, Status>(messages.next().await?.map(|message| (message, messages)))
    });
    Body::from_stream(messages.fuse())
}

/// The messages of one call.
struct Messages {
    body: BodyDataStream,
    /// The rest of the last frame.
    unread: Bytes,
    /// Memory for both forms of the current message.
    reservation: Arc<Mutex<Reservation>>,
    limits: SizeLimits,
}

impl Messages {
    /// The next message with its prefix, uncompressed.
    async fn next(&mut self) -> Result<Option<Vec<u8>>, Status> {
        // A stream may be idle between messages for any time.
        while self.unread.is_empty() {
            let Some(frame) = self.body.next().await else { return Ok(None) };
            self.unread = frame.map_err(broken)?;
        }
        let mut message = Vec::new();
        self.receive(&mut message, PREFIX_BYTES).await?;
        let length = (&message[1..]).get_u32() as usize;
        self.check_length(length)?;
        self.receive(&mut message, PREFIX_BYTES + length).await?;
        // Clients leave a message uncompressed if that is shorter.
        if message[0] == COMPRESSED {
            message = self.inflate(&message[PREFIX_BYTES..]).await?;
        }
        self.reservation.lock().end_message();
        Ok(Some(message))
    }

    /// Extends `message` to `length` bytes.
    async fn receive(&mut self, message: &mut Vec<u8>, length: usize) -> Result<(), Status> {
        self.reserve(length).await?;
        message.reserve_exact(length - message.len());
        loop {
            message.extend_from_slice(&self.unread.split_to(self.unread.len().min(length - message.len())));
            if message.len() == length {
                return Ok(());
            }
            let timeout = poll_fn(|cx| self.reservation.lock().poll_timeout(message.len(), cx));
            let frame = tokio::select! {
                biased;
                frame = self.body.next() => frame,
                error = timeout => return Err(late(error, &self.reservation.lock())),
            };
            let frame = frame.ok_or_else(|| Status::internal("the request ends within a message"))?;
            self.unread = frame.map_err(broken)?;
        }
    }

    async fn inflate(&mut self, compressed: &[u8]) -> Result<Vec<u8>, Status> {
        let mut decoder = MultiGzDecoder::new(compressed);
        let mut message = vec![0; PREFIX_BYTES];
        loop {
            let step = message.len().clamp(MIN_STEP_BYTES, MAX_STEP_BYTES);
            self.reserve(compressed.len() + message.len() + step).await?;
            message.reserve_exact(step);
            let read = decoder.by_ref().take(step as u64).read_to_end(&mut message);
            let read =
                read.map_err(|error| Status::internal(format!("a message is not valid gzip: {error}")))?;
            let length = message.len() - PREFIX_BYTES;
            self.check_length(length)?;
            if read < step {
                message[1..PREFIX_BYTES].copy_from_slice(&(length as u32).to_be_bytes());
                return Ok(message);
            }
            if step == MAX_STEP_BYTES {
                // A large message must not delay other clients.
                tokio::task::yield_now().await;
            }
        }
    }

    async fn reserve(&mut self, bytes: usize) -> Result<(), Status> {
        let reservation = &self.reservation;
        poll_fn(|cx| reservation.lock().poll_grow_to(bytes, cx)).await.map_err(|error| status(&error.into()))
    }

    /// Rejects a message with the code that it would get without compression.
    fn check_length(&self, length: usize) -> Result<(), Status> {
        let SizeLimits { bytes, value } = self.limits;
        if length <= bytes {
            return Ok(());
        }
        self.reservation.lock().count_too_large();
        match value {
            Some(limit) => Err(status(&CallError::ValueTooLarge { bytes: None, limit })),
            None => Err(Status::out_of_range(format!(
                "a message may have {bytes} bytes, before and after decompression"
            ))),
        }
    }
}

/// The status of a call whose message has not arrived in time.
pub(super) fn late(error: ReceiveError, reservation: &Reservation) -> Status {
    if reservation.is_for_stream() {
        return Status::deadline_exceeded(format!("a message of this stream {error}"));
    }
    status(&error.into())
}

fn broken(error: axum::Error) -> Status {
    Status::from_error(error.into_inner())
}
