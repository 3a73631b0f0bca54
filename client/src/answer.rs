//! The results of a Get.

use std::ops::Deref;
use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::cache;
/// Where the node found the result, such as its main cache or the loader.
pub use groupcache_proto::cache::Source;
use groupcache_ring::etag::ETag;
use tonic::Code;

use crate::error::{Failure, GetError, LookupError};

/// The result of looking up one key, including metadata for a key that does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The value, which may be empty, or `None` if the key does not exist.
    pub bytes: Option<Bytes>,
    /// Where the node found the result.
    pub source: Source,
    /// The time since the load of this result started.
    pub age: Duration,
    /// The remaining TTL, or `None` if the result does not expire.
    pub ttl: Option<Duration>,
    /// The version of the value in the data source, if the loader reports one.
    pub source_version: Option<u64>,
}

/// An [`Answer`] with the value's content type and the source's status. It dereferences to the answer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lookup {
    /// The value, or "no such key", with its age and TTL.
    pub answer: Answer,
    /// The media type that the loader, or a Set, gave the value.
    pub content_type: Option<String>,
    /// The status of an HTTP source if it was not 200 or 404, such as 410 for a key that is gone.
    pub http_status: Option<u16>,
    /// True if the key may exist, but is not cached: the group has `loader: Caller`, and the call had no getter.
    pub needs_getter: bool,
    /// True if the source meant the value for one caller. No other call gets it.
    pub is_private: bool,
}

impl Deref for Lookup {
    type Target = Answer;

    fn deref(&self) -> &Answer {
        &self.answer
    }
}

impl From<Answer> for Lookup {
    fn from(answer: Answer) -> Self {
        Lookup { answer, content_type: None, http_status: None, needs_getter: false, is_private: false }
    }
}

impl Lookup {
    /// A copy to store. The original's value may be a small slice that keeps a large message in memory.
    pub(crate) fn detached(&self) -> Self {
        let mut copy = self.clone();
        copy.answer.bytes = self.bytes.as_deref().map(Bytes::copy_from_slice);
        copy
    }

    /// Updates the age and the TTL of a stored result.
    pub(crate) fn aged(mut self, elapsed: Duration) -> Self {
        self.answer.age += elapsed;
        self.answer.ttl = self.ttl.map(|ttl| ttl.saturating_sub(elapsed));
        self
    }

    pub(crate) fn from_wire(mut wire: cache::GetResponse) -> Result<Self, GetError> {
        Ok(Lookup {
            content_type: Some(std::mem::take(&mut wire.content_type)).filter(|text| !text.is_empty()),
            http_status: u16::try_from(wire.http_status).ok().filter(|status| *status != 0),
            needs_getter: wire.needs_getter,
            is_private: wire.is_private,
            answer: Answer::from_wire(wire)?,
        })
    }
}

/// A cached value and its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// The value, which may be empty.
    pub bytes: Bytes,
    /// Where the node found the value.
    pub source: Source,
    /// The time since the load of this value started.
    pub age: Duration,
    /// The remaining TTL, or `None` if the value does not expire.
    pub ttl: Option<Duration>,
}

impl Value {
    /// Returns the value's ETag, for use with [`Client::compare_and_set`](crate::client::Client::compare_and_set). The
    /// HTTP API returns the same ETag.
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
                return Err(invalid_answer("unexpected fill token"));
            }
            Some(Outcome::NotCached(_)) | None => return Err(invalid_answer("no outcome")),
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

/// Values smaller than this are copied out of the response message. Otherwise, holding on to one small value would keep
/// the entire message in memory.
const COPY_BELOW_BYTES: usize = 4 << 10;

fn copy_if_small(value: Bytes) -> Bytes {
    if value.len() < COPY_BELOW_BYTES { Bytes::copy_from_slice(&value) } else { value }
}

/// Converts the result for one key of a GetMany.
pub(crate) fn key_result(wire: cache::KeyResult) -> Result<Lookup, LookupError> {
    use cache::key_result::Result as Wire;
    match wire.result {
        Some(Wire::Response(response)) => Ok(Lookup::from_wire(response)?),
        Some(Wire::Failure(failure)) => Err(Failure::from(failure).into()),
        None => Err(invalid_answer("no result for a key").into()),
    }
}

/// Creates the error for a malformed response.
pub(crate) fn invalid_answer(reason: &str) -> GetError {
    GetError::Failed { code: Code::Internal, message: format!("invalid response from node: {reason}") }
}
