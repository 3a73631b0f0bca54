//! Reads and writes the messages of a gRPC stream without keeping a buffer between them.
//!
//! tonic keeps two buffers per stream, each as large as its largest message. With thousands of idle sessions that have
//! once carried a large value, these would exceed the node's memory.

use std::convert::Infallible;

use axum::body::{Body, BodyDataStream};
use axum::response::Response;
use bytes::{Buf, BufMut, Bytes};
use futures::{Stream, StreamExt, stream};
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use tonic::Status;
use tonic::metadata::GRPC_CONTENT_TYPE;

use crate::grpc::PREFIX_BYTES;

/// The messages of a request that is not compressed, or was decompressed. An error is the last item.
pub(crate) fn read<M: Message + Default>(
    body: Body,
    max_bytes: usize,
) -> impl Stream<Item = Result<M, Status>> {
    let reader = Reader { body: body.into_data_stream(), unread: Bytes::new(), max_bytes };
    stream::try_unfold(reader, |mut reader| async move {
        Ok(reader.message().await?.map(|message| (message, reader)))
    })
}

struct Reader {
    body: BodyDataStream,
    /// The rest of the last frame.
    unread: Bytes,
    max_bytes: usize,
}

impl Reader {
    async fn message<M: Message + Default>(&mut self) -> Result<Option<M>, Status> {
        if !self.fill().await? {
            return Ok(None);
        }
        let mut prefix = self.take(PREFIX_BYTES).await?;
        if prefix.get_u8() != 0 {
            return Err(Status::internal("a message is compressed, but the call has no grpc-encoding"));
        }
        let length = prefix.get_u32() as usize;
        let limit = self.max_bytes;
        if length > limit {
            return Err(Status::out_of_range(format!(
                "a message has {length} bytes; the limit is {limit} bytes"
            )));
        }
        M::decode(self.take(length).await?).map(Some).map_err(|error| Status::internal(error.to_string()))
    }

    /// Waits until there are unread bytes. False at the end of the body.
    async fn fill(&mut self) -> Result<bool, Status> {
        while self.unread.is_empty() {
            // Even an empty slice can keep its frame in memory.
            self.unread = Bytes::new();
            let Some(frame) = self.body.next().await else { return Ok(false) };
            self.unread = frame.map_err(|error| Status::from_error(error.into_inner()))?;
        }
        Ok(true)
    }

    /// The next bytes, which are copied only if they span frames.
    async fn take(&mut self, length: usize) -> Result<Bytes, Status> {
        if length <= self.unread.len() {
            return Ok(self.unread.split_to(length));
        }
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            if !self.fill().await? {
                return Err(Status::internal("the stream ended within a message"));
            }
            let missing = length - bytes.len();
            bytes.put(self.unread.split_to(missing.min(self.unread.len())));
        }
        Ok(bytes.into())
    }
}

/// A response with these messages. The first error is its status.
pub(crate) fn respond<M: Message>(
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
) -> Response {
    let frames = stream::unfold(Some(Box::pin(messages)), |open| async move {
        let mut messages = open?;
        Some(match messages.next().await {
            Some(Ok(message)) => (Frame::data(encode(&message)), Some(messages)),
            Some(Err(status)) => (trailers(&status), None),
            None => (trailers(&Status::ok("")), None),
        })
    });
    let mut response = Response::new(Body::new(StreamBody::new(frames.map(Ok::<_, Infallible>).fuse())));
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

fn encode(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(length as u32);
    message.encode_raw(&mut bytes);
    bytes.into()
}

fn trailers(status: &Status) -> Frame<Bytes> {
    let mut trailers = HeaderMap::new();
    // The code is added first, and cannot fail.
    status.add_header(&mut trailers).ok();
    Frame::trailers(trailers)
}
