//! The request and the response of a unary call, as in gRPC's `PROTOCOL-HTTP2.md` and `compression.md`.
//!
//! tonic's client is not used, because it cannot wait for memory between a message's length and its content, nor while
//! it decompresses, and because it takes the error page of a proxy for a message.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use groupcache_member::configuration::MAX_VALUE_BYTES;
use groupcache_process::causes::one_line;
use http::header::{CONTENT_TYPE, TE, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body::{Body, Frame, SizeHint};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use prost::Message;
use thiserror::Error;
use tonic::Code;

use crate::loaders::AGENT;
use crate::loaders::body::{self, BodyError, Encoding, SizeLimits};
use crate::loaders::budget::{GroupBudget, Reservation};
use crate::loaders::connections::RequestBody;

/// Size limit of a response, to one key or to several: the largest possible value, and space for the other fields.
const MAX_RESPONSE_BYTES: usize = MAX_VALUE_BYTES as usize + (64 << 10);

/// The limits of a message after decompression.
const LIMITS: SizeLimits = SizeLimits { usual: 1 << 20, max: MAX_RESPONSE_BYTES };

/// Each message has a prefix: whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;

const GRPC: &str = "application/grpc";
pub(super) const STATUS: HeaderName = HeaderName::from_static("grpc-status");
const TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");

/// Why a call has no response message.
#[derive(Debug, Error)]
pub(super) enum CallError {
    /// The stream or the connection has ended.
    #[error(transparent)]
    Transport(#[from] hyper::Error),
    /// The trailers have a status other than OK.
    #[error("it answered with an error")]
    Status(Box<HeaderMap>),
    #[error("it, or a proxy in front of it, answered with HTTP status {0} instead of a gRPC response")]
    NotGrpc(StatusCode, Box<HeaderMap>),
    #[error("its response ended without a gRPC status")]
    Truncated,
    #[error("its response {0}")]
    Malformed(&'static str),
    #[error("its answer has {0} bytes, but the limit is {MAX_RESPONSE_BYTES} bytes")]
    TooLarge(usize),
    #[error("its answer is larger than the limit of {MAX_RESPONSE_BYTES} bytes after decompression")]
    TooLargeDecompressed,
    #[error("it sent a compressed message with the grpc-encoding \"{0:.64}\", but nodes accept only gzip")]
    Encoding(String),
    #[error("it sent a compressed message that is not valid gzip: {0}")]
    Corrupt(std::io::Error),
}

impl CallError {
    /// True if the call has ended in one of the ways in which servers and proxies cancel it.
    pub(super) fn is_cancellation(&self) -> bool {
        match self {
            CallError::Transport(_) | CallError::Truncated => true,
            CallError::Status(trailers) => {
                trailers.get(STATUS).is_some_and(|code| Code::from_bytes(code.as_bytes()) == Code::Cancelled)
            }
            _ => false,
        }
    }
}

impl From<BodyError<CallError>> for CallError {
    fn from(error: BodyError<CallError>) -> Self {
        match error {
            BodyError::Closed(error) => error,
            BodyError::TooLarge => CallError::TooLargeDecompressed,
            BodyError::Encoding(name) => CallError::Encoding(name),
            BodyError::Corrupt(error) => CallError::Corrupt(error),
        }
    }
}

/// Encodes a message with its prefix.
pub(super) fn encode(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    // Fails only for a buffer that cannot grow.
    message.encode(&mut bytes).ok();
    bytes.into()
}

/// The request for an encoded message.
pub(super) fn request(
    url: Uri,
    mut headers: HeaderMap,
    message: Bytes,
    timeout: Duration,
) -> Request<RequestBody> {
    // At most eight digits. Rounded up, so that the loader does not give up before the node.
    let millis = timeout.as_micros().div_ceil(1000).clamp(1, 99_999_999);
    if let Ok(timeout) = HeaderValue::try_from(format!("{millis}m")) {
        headers.insert(TIMEOUT, timeout);
    }
    headers.insert(TE, const { HeaderValue::from_static("trailers") });
    headers.insert(CONTENT_TYPE, const { HeaderValue::from_static(GRPC) });
    headers.insert(ACCEPT_ENCODING, const { HeaderValue::from_static("gzip") });
    headers.insert(USER_AGENT, const { HeaderValue::from_static(AGENT) });
    let body: RequestBody = Full::new(message).map_frame(std::convert::identity);
    let mut request = Request::new(body);
    *request.method_mut() = Method::POST;
    *request.uri_mut() = url;
    *request.headers_mut() = headers;
    request
}

/// The message of a response. As a body, it ends with the call's final status, which may still be an error.
pub(super) struct ResponseMessage {
    stream: Incoming,
    encoding: Encoding,
    /// What has arrived together with the prefix.
    first: Bytes,
    /// The number of bytes that are still to be returned.
    remaining: usize,
}

impl ResponseMessage {
    /// Reads a response up to the start of its message.
    pub(super) async fn open(response: Response<Incoming>) -> Result<Self, CallError> {
        const NO_MESSAGE: &str = "has no message";
        let (head, mut stream) = response.into_parts();
        // A gRPC status in the headers takes precedence over the HTTP status.
        if head.headers.get(STATUS).is_some_and(|status| status != "0") {
            return Err(CallError::Status(head.headers.into()));
        }
        let is_grpc = |content_type: &HeaderValue| content_type.as_bytes().starts_with(GRPC.as_bytes());
        if head.status != StatusCode::OK || !head.headers.get(CONTENT_TYPE).is_some_and(is_grpc) {
            return Err(CallError::NotGrpc(head.status, head.headers.into()));
        }
        if head.headers.contains_key(STATUS) && stream.is_end_stream() {
            return Err(CallError::Malformed(NO_MESSAGE));
        }
        let mut first = Bytes::new();
        while first.len() < PREFIX_BYTES {
            let data = std::future::poll_fn(|cx| poll_data(&mut stream, cx)).await?;
            let data = data.ok_or(CallError::Malformed(NO_MESSAGE))?;
            first = if first.is_empty() { data } else { [first, data].concat().into() };
        }
        let encoding = match (first.get_u8(), head.headers.get(ENCODING).map(HeaderValue::as_bytes)) {
            (0, _) => Encoding::Identity,
            (1, Some(b"gzip")) => Encoding::Gzip,
            (1, other) => return Err(CallError::Encoding(one_line(other.unwrap_or_default()))),
            _ => return Err(CallError::Malformed("does not start with a gRPC message")),
        };
        let remaining = first.get_u32() as usize;
        if remaining > MAX_RESPONSE_BYTES {
            return Err(CallError::TooLarge(remaining));
        }
        Ok(ResponseMessage { stream, encoding, first, remaining })
    }

    /// The size of the message on the wire.
    pub(super) fn wire_bytes(&self) -> usize {
        self.remaining
    }

    /// Reserves memory, reads and decompresses the message, and waits for the final status.
    pub(super) async fn read(self, budget: &GroupBudget) -> Result<(Bytes, Reservation), CallError> {
        let encoding = self.encoding;
        Ok(body::read(self, encoding, LIMITS, budget).await?)
    }
}

impl Body for ResponseMessage {
    type Data = Bytes;
    type Error = CallError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, CallError>>> {
        let data = if self.first.is_empty() {
            ready!(poll_data(&mut self.stream, cx))?
        } else {
            Some(std::mem::take(&mut self.first))
        };
        Poll::Ready(match data {
            Some(data) if data.len() <= self.remaining => {
                self.remaining -= data.len();
                Some(Ok(Frame::data(data)))
            }
            Some(_) => Some(Err(CallError::Malformed("has more than one message"))),
            None if self.remaining > 0 => Some(Err(CallError::Malformed("ends within a message"))),
            None => None,
        })
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining as u64)
    }
}

/// The next data of a response. `None`: it has ended with the status OK.
fn poll_data(stream: &mut Incoming, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, CallError>> {
    let frame = ready!(Pin::new(stream).poll_frame(cx)).ok_or(CallError::Truncated)??;
    let trailers = match frame.into_data() {
        Ok(data) => return Poll::Ready(Ok(Some(data))),
        Err(frame) => frame.into_trailers().unwrap_or_default(),
    };
    Poll::Ready(match trailers.get(STATUS) {
        Some(status) if status == "0" => Ok(None),
        Some(_) => Err(CallError::Status(trailers.into())),
        None => Err(CallError::Truncated),
    })
}
