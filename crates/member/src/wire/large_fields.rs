//! Encodes the messages of peer streams so that a large value is written from its own buffer, without a copy.
//!
//! The value is moved to the end of its frame, inside a second occurrence of each field that encloses it. Protobuf
//! merges such occurrences, so every release decodes the message that was meant.

use bytes::{Bytes, BytesMut};
use groupcache_ports::frames;
use groupcache_proto::cluster::exchange_request::Call;
use groupcache_proto::cluster::exchange_response::Answer;
use groupcache_proto::cluster::fetch_response::Outcome;
use groupcache_proto::cluster::{self as wire, FetchResponse, KeyValueResponse, StoreRequest};
use prost::Message;

/// A smaller value is cheaper to copy, because it can then share a write with the messages behind it.
const MIN_BYTES: usize = 16 << 10;

/// A message that may carry a value.
pub(crate) trait WithValue: Message + Sized {
    /// The value, and the numbers of the fields that lead to it.
    fn value_mut(&mut self) -> Option<(&mut Bytes, &'static [u8])>;

    /// Appends the message as a frame. Returns the rest of the frame, which must be written next; it is usually empty.
    fn put(mut self, to: &mut BytesMut) -> Bytes {
        match self.value_mut() {
            Some((value, path)) if value.len() >= MIN_BYTES => {
                let value = std::mem::take(value);
                frames::put_before_field(&self, path, value.len(), to);
                value
            }
            _ => {
                frames::put(&self, to);
                Bytes::new()
            }
        }
    }
}

impl WithValue for wire::ExchangeRequest {
    fn value_mut(&mut self) -> Option<(&mut Bytes, &'static [u8])> {
        match self.call.as_mut()? {
            Call::Store(StoreRequest { value: Some(entry), .. }) => Some((&mut entry.value, &[6, 4, 1])),
            Call::KeyValue(request) => Some((&mut request.body, &[9, 4])),
            _ => None,
        }
    }
}

impl WithValue for wire::ExchangeResponse {
    fn value_mut(&mut self) -> Option<(&mut Bytes, &'static [u8])> {
        match self.answer.as_mut()? {
            Answer::Fetch(FetchResponse { outcome: Some(Outcome::Value(entry)), .. }) => {
                Some((&mut entry.value, &[2, 3, 1]))
            }
            Answer::Fetch(FetchResponse { outcome: Some(Outcome::OversizeValue(entry)), .. }) => {
                Some((&mut entry.value, &[2, 8, 1]))
            }
            Answer::KeyValue(KeyValueResponse { body: Some(body), .. }) => Some((body, &[11, 2])),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use groupcache_ports::frames::Frames;
    use tokio_util::codec::Decoder;

    use super::*;

    /// Checks that the message arrives unchanged, and that its value is not copied if it is large.
    fn check<M: WithValue + Clone + Debug + Default + PartialEq>(message: &M, value: &Bytes) {
        let mut bytes = BytesMut::new();
        let rest = message.clone().put(&mut bytes);
        assert_eq!(rest.as_ptr() == value.as_ptr(), value.len() >= MIN_BYTES);
        bytes.extend_from_slice(&rest);
        assert!(Frames::<M>::default().decode(&mut bytes).unwrap().as_ref() == Some(message));
        assert!(bytes.is_empty());
    }

    /// Catches: a field number that differs from the `.proto` file, and a wrong length where a varint grows.
    #[test]
    fn a_message_is_decoded_as_it_was_whatever_the_size_of_its_value() {
        for length in [1, MIN_BYTES - 1, MIN_BYTES].into_iter().chain((2 << 20) - 12..=2 << 20) {
            let value = Bytes::from(vec![7; length]);
            let entry = wire::Entry { value: value.clone(), age_ms: 3, ..Default::default() };
            let store = StoreRequest { group: "g".into(), value: Some(entry.clone()), ..Default::default() };
            let command = wire::KeyValueRequest { body: value.clone(), deadline_ms: 9, ..Default::default() };
            for call in [Call::Store(store), Call::KeyValue(command)] {
                check(&wire::ExchangeRequest { id: 5, call: Some(call) }, &value);
            }
            let fetched = |outcome| FetchResponse { outcome: Some(outcome), hit: true, ..Default::default() };
            let answers = [
                Answer::Fetch(fetched(Outcome::Value(entry.clone()))),
                Answer::Fetch(fetched(Outcome::OversizeValue(entry))),
                Answer::KeyValue(KeyValueResponse { body: Some(value.clone()), ..Default::default() }),
            ];
            for answer in answers {
                check(&wire::ExchangeResponse { id: 5, answer: Some(answer) }, &value);
            }
        }
    }
}
