//! The envelope of the messages of key-value groups.

use groupcache_cluster::peer::{KeyValueAnswer, KeyValueRequest, Reply};
use groupcache_proto::cluster as wire;
use groupcache_proto::convert;
use tokio::time::Instant;
use tonic::Status;

use crate::wire::{Head, RequestMessage, require_caller};

impl RequestMessage for wire::KeyValueRequest {
    type Request = KeyValueRequest;
    type Answer = wire::KeyValueResponse;

    fn new(Head { caller, group, deadline_ms }: Head, request: &KeyValueRequest, _: Instant) -> Self {
        // Nodes with different member lists accept these messages, so that entries survive a change of the list.
        let caller = caller.map(|caller| wire::Caller { content: 0, ..caller });
        wire::KeyValueRequest {
            caller,
            group,
            deadline_ms: deadline_ms.unwrap_or_default(),
            body: request.body.clone(),
        }
    }

    fn into_request(self, _: Instant) -> Result<(Head, KeyValueRequest), Status> {
        require_caller(&self.caller)?;
        let head = Head { caller: self.caller, group: self.group, deadline_ms: Some(self.deadline_ms) };
        Ok((head, KeyValueRequest { body: self.body, is_urgent: false }))
    }

    fn new_answer(Reply { version, answer }: Reply<KeyValueAnswer>, _: Instant) -> wire::KeyValueResponse {
        let body = if let KeyValueAnswer::Body(body) = answer { Some(body) } else { None };
        wire::KeyValueResponse { version: Some(convert::version_to_wire(version)), body }
    }

    fn read_answer(answer: wire::KeyValueResponse, _: Instant) -> Option<Reply<KeyValueAnswer>> {
        let version = convert::version(answer.version.as_ref());
        Some(Reply {
            version,
            answer: answer.body.map_or(KeyValueAnswer::UnknownGroup, KeyValueAnswer::Body),
        })
    }
}
