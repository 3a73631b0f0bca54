//! The requests whose attempts expire, and what distinguishes them when they are resent.

use bytes::Bytes;
use groupcache_proto::cache::stream_request::Call;
use groupcache_proto::cache::stream_response::Answer;
use groupcache_proto::cache::{
    Attempt, AttemptResult, FlushRequest, RemoveManyRequest, RemoveRequest, SetRequest, UpdateRequest,
    UpdateResponse,
};
use prost::Message;
use tonic::{Request, Response, Status};

use crate::client::Service;
use crate::client::pending_removals::{PendingRemovals, RemovalKind};
use crate::error::Failure;

/// A larger write would delay the others on a stream.
const MAX_STREAMED_BYTES: usize = 4 << 10;

#[derive(Clone, Debug)]
pub(super) enum WriteRequest {
    Set(SetRequest),
    Remove(RemoveRequest),
    RemoveMany(RemoveManyRequest),
    Flush(FlushRequest),
    Update(UpdateRequest),
}

/// The keys that a write changes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Keys<'a> {
    These(&'a [Bytes]),
    All,
}

/// The response to any write.
#[derive(Debug, Default)]
pub(super) struct WriteResponse {
    pub(super) attempt: Option<AttemptResult>,
    /// Only for an update.
    pub(super) update: Option<UpdateResponse>,
}

impl TryFrom<Answer> for WriteResponse {
    type Error = Failure;

    fn try_from(answer: Answer) -> Result<Self, Failure> {
        let attempt = match answer {
            Answer::Set(response) => response.attempt,
            Answer::Remove(response) => response.attempt,
            Answer::RemoveMany(response) => response.attempt,
            _ => return Err(Failure::missing_result()),
        };
        Ok(WriteResponse { attempt, update: None })
    }
}

impl WriteRequest {
    /// True for a small Set or Remove of one key.
    pub(super) fn fits_stream(&self) -> bool {
        !matches!(self, WriteRequest::Update(_))
            && matches!(self.keys(), Keys::These([_]))
            && self.bytes() <= MAX_STREAMED_BYTES
    }

    /// `None` if a stream has no such call.
    pub(super) fn into_stream_call(self) -> Option<Call> {
        match self {
            WriteRequest::Set(request) => Some(Call::Set(request)),
            WriteRequest::Remove(request) => Some(Call::Remove(request)),
            WriteRequest::RemoveMany(request) => Some(Call::RemoveMany(request)),
            WriteRequest::Flush(_) | WriteRequest::Update(_) => None,
        }
    }

    pub(super) fn keys(&self) -> Keys<'_> {
        match self {
            WriteRequest::Set(SetRequest { key, .. })
            | WriteRequest::Remove(RemoveRequest { key, .. })
            | WriteRequest::Update(UpdateRequest { key, .. }) => Keys::These(std::slice::from_ref(key)),
            WriteRequest::RemoveMany(request) => Keys::These(&request.keys),
            WriteRequest::Flush(_) => Keys::All,
        }
    }

    /// True if the write cannot bring a value back.
    pub(super) fn is_removal(&self) -> bool {
        matches!(self, WriteRequest::Remove(_) | WriteRequest::RemoveMany(_) | WriteRequest::Flush(_))
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            WriteRequest::Set(request) => request.encoded_len(),
            WriteRequest::Remove(request) => request.encoded_len(),
            WriteRequest::RemoveMany(request) => request.encoded_len(),
            WriteRequest::Flush(request) => request.encoded_len(),
            WriteRequest::Update(request) => request.encoded_len(),
        }
    }

    /// Leaves out the keys that an expired attempt has removed. Returns true if there were any.
    pub(super) fn keep_remaining(&mut self, result: &AttemptResult) -> bool {
        let WriteRequest::RemoveMany(request) = self else { return false };
        if result.remaining_keys.is_empty() {
            return false;
        }
        let before = request.keys.len();
        let remaining = result.remaining_keys.iter().filter_map(|index| request.keys.get(*index as usize));
        request.keys = remaining.cloned().collect();
        request.keys.len() < before
    }

    /// Has its invalidation repeated. An update has none, because only key-value groups accept it.
    pub(super) fn add_to(&self, pending: &PendingRemovals) {
        match self {
            WriteRequest::Set(set) => {
                pending.add(RemovalKind::KeyOfSet, &set.group, &set.key, set.source_version);
            }
            WriteRequest::Remove(remove) => {
                pending.add(RemovalKind::Key, &remove.group, &remove.key, remove.source_version);
            }
            WriteRequest::RemoveMany(remove) => {
                for key in &remove.keys {
                    pending.add(RemovalKind::Key, &remove.group, key, None);
                }
            }
            WriteRequest::Flush(flush) => pending.add(RemovalKind::Flush, &flush.group, &[], None),
            WriteRequest::Update(_) => {}
        }
    }

    pub(super) fn with_attempt(&self, attempt: Attempt) -> Self {
        let mut request = self.clone();
        let field = match &mut request {
            WriteRequest::Set(request) => &mut request.attempt,
            WriteRequest::Remove(request) => &mut request.attempt,
            WriteRequest::RemoveMany(request) => &mut request.attempt,
            WriteRequest::Flush(request) => &mut request.attempt,
            WriteRequest::Update(request) => &mut request.attempt,
        };
        *field = Some(attempt);
        request
    }
}

/// Calls the method that a request is for.
pub(super) async fn call(
    mut service: Service,
    request: Request<WriteRequest>,
) -> Result<Response<WriteResponse>, Status> {
    let (metadata, extensions, message) = request.into_parts();
    let mut update = None;
    let attempt = match message {
        WriteRequest::Set(message) => {
            service.set(Request::from_parts(metadata, extensions, message)).await?.into_inner().attempt
        }
        WriteRequest::Remove(message) => {
            service.remove(Request::from_parts(metadata, extensions, message)).await?.into_inner().attempt
        }
        WriteRequest::RemoveMany(message) => {
            service
                .remove_many(Request::from_parts(metadata, extensions, message))
                .await?
                .into_inner()
                .attempt
        }
        WriteRequest::Flush(message) => {
            service.flush(Request::from_parts(metadata, extensions, message)).await?.into_inner().attempt
        }
        WriteRequest::Update(message) => {
            let response = service.update(Request::from_parts(metadata, extensions, message)).await?;
            update.insert(response.into_inner()).attempt.take()
        }
    };
    Ok(Response::new(WriteResponse { attempt, update }))
}
