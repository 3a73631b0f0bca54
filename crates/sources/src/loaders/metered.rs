//! Reserves memory for a gRPC response after its length prefix has arrived and before the message is read.
//!
//! Each reservation thus has the actual size of the message rather than the maximum.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use futures::FutureExt;
use futures::future::BoxFuture;
use http::header::USER_AGENT;
use http::{HeaderValue, Request, Response};
use http_body::Frame;
use hyper::body::Incoming;
use hyper::client::conn::http2::SendRequest;
use thiserror::Error;
use tonic::Status;
use tonic::body::Body;
use tower::Service;

use crate::loaders::AGENT;
use crate::loaders::budget::{GroupBudget, Reservation};

/// Each message has a prefix: a flag and its length.
const PREFIX_BYTES: usize = 5;

/// A message exceeds the size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("its answer has {found} bytes, but the limit is {limit} bytes")]
pub(crate) struct TooLarge {
    found: usize,
    limit: usize,
}

/// A connection whose responses wait for memory. Each has one message of at most `max_bytes`.
#[derive(Clone, Debug)]
pub(crate) struct MeteredConnection {
    calls: SendRequest<Body>,
    budget: GroupBudget,
    max_bytes: usize,
}

impl MeteredConnection {
    pub(crate) fn new(calls: SendRequest<Body>, budget: GroupBudget, max_bytes: usize) -> Self {
        MeteredConnection { calls, budget, max_bytes }
    }
}

impl Service<Request<Body>> for MeteredConnection {
    type Response = Response<MeteredBody>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.calls.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let budget = self.budget.clone();
        let max_bytes = self.max_bytes;
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(AGENT));
        let response = self.calls.send_request(request);
        Box::pin(async move {
            let metered = |inner| MeteredBody { inner, budget, max_bytes, stage: Stage::Prefix(Vec::new()) };
            Ok(response.await?.map(metered))
        })
    }
}

/// The body of a response.
pub(crate) struct MeteredBody {
    inner: Incoming,
    budget: GroupBudget,
    max_bytes: usize,
    stage: Stage,
}

enum Stage {
    /// The received part of the prefix.
    Prefix(Vec<u8>),
    /// The data that completed the prefix waits for memory. The number is that of the bytes still to be received.
    Waiting(BoxFuture<'static, Reservation>, Bytes, usize),
    /// The reservation is held until the body is dropped. The number is that of the bytes still to be received.
    Message(#[expect(dead_code, reason = "released on drop")] Reservation, usize),
}

impl http_body::Body for MeteredBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Stage::Waiting(reservation, data, rest) = &mut self.stage {
            let reserved = ready!(reservation.poll_unpin(cx));
            let data = std::mem::take(data);
            let rest = *rest;
            self.stage = Stage::Message(reserved, rest);
            return Poll::Ready(Some(Ok(Frame::data(data))));
        }
        let frame = match ready!(Pin::new(&mut self.inner).poll_frame(cx)) {
            Some(Ok(frame)) => frame,
            Some(Err(broken)) => return Poll::Ready(Some(Err(Status::from_error(Box::new(broken))))),
            None => return Poll::Ready(None),
        };
        match frame.into_data() {
            Err(trailers) => Poll::Ready(Some(Ok(trailers))),
            Ok(data) => match self.process(data) {
                Err(refused) => Poll::Ready(Some(Err(refused))),
                Ok(Some(data)) => Poll::Ready(Some(Ok(Frame::data(data)))),
                // The prefix is complete: poll the reservation.
                Ok(None) => self.poll_frame(cx),
            },
        }
    }
}

impl MeteredBody {
    /// Processes received data, and returns it if it may be passed on now; `None`: it waits for memory.
    fn process(&mut self, data: Bytes) -> Result<Option<Bytes>, Status> {
        match &mut self.stage {
            Stage::Prefix(prefix) => {
                let missing = (PREFIX_BYTES - prefix.len()).min(data.len());
                prefix.extend_from_slice(&data[..missing]);
                if prefix.len() < PREFIX_BYTES {
                    return Ok(Some(data));
                }
                let found = (&prefix[1..]).get_u32() as usize;
                if found > self.max_bytes {
                    return Err(Status::from_error(Box::new(TooLarge { found, limit: self.max_bytes })));
                }
                let rest = found.checked_sub(data.len() - missing).ok_or_else(too_many_messages)?;
                let budget = self.budget.clone();
                let reserved = async move { budget.reserve(found as u64).await }.boxed();
                self.stage = Stage::Waiting(reserved, data, rest);
                Ok(None)
            }
            Stage::Message(_, rest) => {
                *rest = rest.checked_sub(data.len()).ok_or_else(too_many_messages)?;
                Ok(Some(data))
            }
            Stage::Waiting(..) => Ok(Some(data)),
        }
    }
}

fn too_many_messages() -> Status {
    Status::unknown("its response has more than one message")
}
