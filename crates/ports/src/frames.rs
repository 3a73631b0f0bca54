//! Length-prefixed messages, for connections without HTTP.

use std::io;
use std::marker::PhantomData;

use bytes::{BufMut, BytesMut};
use prost::{Message, encode_length_delimiter, length_delimiter_len};
use tokio_util::codec::{Decoder, LengthDelimitedCodec};

/// The first bytes of a framed connection, which the server echoes.
pub const HELLO: &[u8; 24] = b"groupcache streams 1\r\n\r\n";

/// Maximum message size: a value plus its surrounding fields.
const MAX_BYTES: usize = 16 << 20;

/// A buffer that has held a larger message is not reused.
pub const MAX_KEPT_BYTES: usize = 128 << 10;

/// The wire type of bytes and of nested messages in protobuf.
const LENGTH_DELIMITED: u8 = 2;

/// Reads messages of one kind.
pub struct Frames<M> {
    lengths: LengthDelimitedCodec,
    message: PhantomData<fn() -> M>,
}

impl<M> Default for Frames<M> {
    fn default() -> Self {
        let lengths = LengthDelimitedCodec::builder().max_frame_length(MAX_BYTES).new_codec();
        Frames { lengths, message: PhantomData }
    }
}

impl<M: Message + Default> Decoder for Frames<M> {
    type Item = M;
    type Error = io::Error;

    fn decode(&mut self, bytes: &mut BytesMut) -> io::Result<Option<M>> {
        let frame = self.lengths.decode(bytes)?;
        if frame.as_ref().is_some_and(|frame| frame.len() > MAX_KEPT_BYTES) {
            *bytes = BytesMut::from(&bytes[..]);
        }
        frame.map(|frame| M::decode(frame.freeze()).map_err(io::Error::other)).transpose()
    }
}

/// Appends a message with its length.
pub fn put(message: &impl Message, to: &mut BytesMut) {
    let bytes = message.encoded_len();
    to.reserve(size_of::<u32>() + bytes);
    to.put_u32(bytes as u32);
    message.encode_raw(to);
}

/// Appends a message with its length, and then the start of one more field of `bytes` bytes, whose content the caller
/// writes next. `path` has the numbers of that field and of those that enclose it, the outermost first.
pub fn put_before_field(message: &impl Message, path: &[u8], bytes: usize, to: &mut BytesMut) {
    to.put_u32((message.encoded_len() + field_bytes(path.len(), bytes)) as u32);
    message.encode_raw(to);
    for (depth, number) in path.iter().enumerate() {
        debug_assert!(*number < 16, "its key must fit one byte");
        to.put_u8(number << 3 | LENGTH_DELIMITED);
        // It fails only if a buffer cannot grow.
        let _ = encode_length_delimiter(field_bytes(path.len() - depth - 1, bytes), to);
    }
}

/// The size of `bytes` bytes inside this many fields.
fn field_bytes(depth: usize, bytes: usize) -> usize {
    (0..depth).fold(bytes, |content, _| 1 + length_delimiter_len(content) + content)
}

#[cfg(test)]
mod tests {
    use groupcache_proto::cluster::{Cancel, ExchangeRequest, exchange_request::Call};

    use super::*;

    #[test]
    fn messages_are_read_whole_however_they_are_split() {
        let sent: Vec<_> = [0, 1, u64::MAX]
            .map(|id| ExchangeRequest { id, call: (id > 0).then_some(Call::Cancel(Cancel {})) })
            .into();
        let mut bytes = BytesMut::new();
        sent.iter().for_each(|message| put(message, &mut bytes));
        for chunk in 1..=bytes.len() {
            let mut frames = Frames::<ExchangeRequest>::default();
            let mut received = BytesMut::new();
            let mut read = Vec::new();
            for chunk in bytes.chunks(chunk) {
                received.extend_from_slice(chunk);
                while let Some(message) = frames.decode(&mut received).unwrap() {
                    read.push(message);
                }
            }
            assert_eq!(read, sent);
        }
    }

    #[test]
    fn the_buffer_of_a_large_message_is_not_kept() {
        let mut bytes = BytesMut::new();
        put(&vec![0_u8; 1 << 20], &mut bytes);
        bytes.put_u8(7);
        assert_eq!(Frames::<Vec<u8>>::default().decode(&mut bytes).unwrap().unwrap().len(), 1 << 20);
        assert_eq!(bytes[..], [7]);
        assert!(!bytes.try_reclaim(MAX_KEPT_BYTES));
    }

    #[test]
    fn invalid_and_oversized_messages_are_rejected() {
        let read = |bytes: &[u8]| Frames::<ExchangeRequest>::default().decode(&mut bytes.into());
        assert!(read(&[0, 0, 0, 1, 0xff]).is_err());
        assert!(read(&[1, 0, 0, 1]).is_err(), "before any of it has arrived");
    }
}
