//! Encodes and decodes the messages of a stream, and counts the bytes that are sent.
//!
//! prost works on plain buffers here. Through those of tonic, every byte of a number would be a function call.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Buf, BufMut};
use groupcache_proto::cache::{SessionRequest, SessionResponse};
use prost::Message;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// What gRPC puts in front of each message.
const PREFIX_BYTES: usize = 5;

/// Clones share the count.
#[derive(Clone, Default)]
pub(super) struct SessionCodec {
    sent_bytes: Arc<AtomicUsize>,
}

impl SessionCodec {
    pub(super) fn sent_bytes(&self) -> usize {
        self.sent_bytes.load(Ordering::Relaxed)
    }
}

impl Codec for SessionCodec {
    type Encode = SessionRequest;
    type Decode = SessionResponse;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for SessionCodec {
    type Item = SessionRequest;
    type Error = Status;

    fn encode(&mut self, request: SessionRequest, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        let message = request.encode_to_vec();
        self.sent_bytes.fetch_add(PREFIX_BYTES + message.len(), Ordering::Relaxed);
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for SessionCodec {
    type Item = SessionResponse;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<SessionResponse>, Status> {
        let message = buffer.copy_to_bytes(buffer.remaining());
        SessionResponse::decode(message).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}
