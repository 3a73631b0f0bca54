//! The answer of a node for a key.

use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::cache;
/// Where a node found an answer.
pub use groupcache_proto::cache::Source;
use groupcache_ring::etag::ETag;
use tonic::Code;

use crate::error::{Failure, GetError};

/// The answer for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The value, possibly empty; `None` if the key does not exist.
    pub bytes: Option<Bytes>,
    /// Where the node found it.
    pub source: Source,
    /// The time since its load started.
    pub age: Duration,
    /// The time for which it may still be used; `None` if it does not expire.
    pub ttl: Option<Duration>,
    /// The source's version of the value, if the loader sends one.
    pub source_version: Option<u64>,
}

/// A value with its source, age and expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// The value, possibly empty.
    pub bytes: Bytes,
    /// Where the node found it.
    pub source: Source,
    /// The time since its load started.
    pub age: Duration,
    /// The time for which it may still be used; `None` if it does not expire.
    pub ttl: Option<Duration>,
}

impl Value {
    /// The tag by which [`Client::compare_and_set`](crate::client::Client::compare_and_set) names this value. HTTP
    /// shows the same.
    #[must_use]
    pub fn etag(&self) -> ETag {
        ETag::of(&self.bytes)
    }
}

impl Answer {
    pub(crate) fn from_wire(wire: cache::GetResponse) -> Result<Self, GetError> {
        use cache::get_response::Outcome;
        let source = wire.source();
        let bytes = match wire.outcome {
            Some(Outcome::Value(value)) => Some(copy_if_small(value)),
            Some(Outcome::NotFound(_)) => None,
            Some(Outcome::FillToken(_)) => {
                return Err(invalid_answer("it has a fill token, which was not requested"));
            }
            None => return Err(invalid_answer("the answer is empty")),
        };
        Ok(Answer {
            bytes,
            source,
            age: Duration::from_millis(wire.age_ms),
            ttl: wire.ttl_remaining_ms.map(Duration::from_millis),
            source_version: wire.source_version,
        })
    }

    pub(crate) fn into_value(self) -> Option<Value> {
        let Answer { bytes, source, age, ttl, .. } = self;
        bytes.map(|bytes| Value { bytes, source, age, ttl })
    }
}

/// Values below this size are copied out of the message that contained them. Otherwise an application that keeps one
/// small value would keep the memory of the whole message.
const COPY_BELOW_BYTES: usize = 4 << 10;

fn copy_if_small(value: Bytes) -> Bytes {
    if value.len() < COPY_BELOW_BYTES { Bytes::copy_from_slice(&value) } else { value }
}

/// Reads the result for one of several keys.
pub(crate) fn key_result(wire: cache::KeyResult) -> Result<Answer, GetError> {
    use cache::key_result::Result as Wire;
    match wire.result {
        Some(Wire::Response(response)) => Answer::from_wire(response),
        Some(Wire::Failure(failure)) => Err(Failure::from(failure).into()),
        None => Err(invalid_answer("the answer for a key is empty")),
    }
}

/// The error for an invalid answer of a node.
pub(crate) fn invalid_answer(reason: &str) -> GetError {
    GetError::Failed { code: Code::Internal, message: format!("the node's answer is invalid: {reason}") }
}
