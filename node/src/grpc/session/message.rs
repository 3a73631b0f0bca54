//! Collects the next message of a session, up to a size that every gRPC client accepts.

use groupcache_proto::cache as wire;
use groupcache_proto::cache::batch_answer::Answer;
use prost::Message as _;

use crate::calls::CallError;
use crate::calls::responses::failure;

/// A message is sent once its small answers have this size.
const MESSAGE_BYTES: usize = 64 << 10;

/// The size of an answer without its value.
const ANSWER_BYTES: usize = 16;

/// The next message to the client.
#[derive(Default)]
pub(super) struct Message {
    pub(super) response: wire::SessionResponse,
    bytes: usize,
}

impl Message {
    /// Adds an answer whose value has this size.
    pub(super) fn add(&mut self, id: u64, bytes: usize, answer: Answer) {
        let bytes = if let Answer::Failure(failure) = &answer { failure.message.len() } else { bytes };
        self.bytes += ANSWER_BYTES + bytes;
        self.response.answers.push(wire::BatchAnswer { id, answer: Some(answer) });
    }

    pub(super) fn add_failure(&mut self, id: u64, error: &CallError) {
        self.add(id, 0, Answer::Failure(failure(error)));
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= MESSAGE_BYTES
    }

    pub(super) fn is_empty(&self) -> bool {
        self.response == wire::SessionResponse::default()
    }
}

/// Takes the first loads from a response that has too many. They are sent before it.
pub(super) fn split_off_loads(response: &mut wire::SessionResponse) -> Option<wire::SessionResponse> {
    let mut bytes = 0;
    let last = response.loads.iter().position(|load| {
        bytes += load.encoded_len();
        bytes > MESSAGE_BYTES
    })?;
    let loads = response.loads.drain(..=last).collect();
    Some(wire::SessionResponse { owners: response.owners.take(), loads, ..Default::default() })
}
