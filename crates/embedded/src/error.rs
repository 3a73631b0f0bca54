//! Error types.

use groupcache_cluster::answer::{GetError, GetFailure};
use groupcache_cluster::failure::{RemoveError, SetError};
use groupcache_cluster::operation::AddError;
use groupcache_cluster::selector::RemoveMatchingError;
use groupcache_key_value::results;
use groupcache_store::tags::TagError;
use groupcache_store::value::KeyError;
use thiserror::Error;

/// An error from the embedded cache.
#[derive(Debug, Error)]
pub enum Error {
    /// The cache failed to start, or a group could not be added to a running cache.
    #[error("the cache could not start: {0:#}")]
    Start(anyhow::Error),
    /// A group was used before its cache had started and joined a cluster, or after it was removed.
    #[error("the group {0} is not running: call Cache::start, keep its result, and wait for Running::ready")]
    NotStarted(String),
    /// This instance has not joined a cluster yet, or its cluster has lost quorum.
    #[error("this instance is not ready: {0}")]
    NotReady(String),
    /// The key is empty or too long.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The value could not be read or loaded.
    #[error(transparent)]
    Get(#[from] GetError),
    /// The invalidation failed, for example because some instances did not acknowledge it.
    #[error(transparent)]
    Remove(#[from] RemoveError),
    /// The value was not stored.
    #[error(transparent)]
    Set(#[from] SetError),
    /// The value could not be encoded in the group's format, or decoded as the group's type.
    #[error("group {group}: failed to encode or decode the value: {cause}")]
    Value {
        /// The name of the group.
        group: String,
        /// The underlying error. For formats other than JSON, it carries only the message.
        cause: serde_json::Error,
    },
}

impl From<GetFailure> for Error {
    fn from(failure: GetFailure) -> Self {
        Error::Get(failure.error)
    }
}

impl Error {
    /// True if a write was rejected because the group is full and forbids eviction. Nothing was changed.
    #[must_use]
    pub fn is_full(&self) -> bool {
        matches!(self, Error::Set(error) if error.is_full())
    }
}

/// An error from an operation with tags or key prefixes.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum MatchingError {
    /// The tags of a value are over the limits.
    #[error(transparent)]
    Tag(#[from] TagError),
    /// The invalidation failed, or the group or cluster does not support it.
    #[error(transparent)]
    Remove(#[from] RemoveMatchingError),
    /// The operation failed as one without tags would.
    #[error(transparent)]
    Other(#[from] Error),
}

/// An error from an atomic operation.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum UpdateError {
    /// The outcome is unknown because not every instance acknowledged the write. The operation was applied at most
    /// once. Read the key before retrying.
    #[error("outcome unknown: the operation may have been applied: {0}")]
    Unclear(RemoveError),
    /// The operation was applied, but the previous value could not be decoded as the group's type.
    #[error("the operation was applied, but the previous value could not be decoded: {0}")]
    Former(Box<Error>),
    /// [`Group::add`](crate::Group::add) had no effect because the value is not a 64-bit integer or the sum would
    /// overflow.
    #[error(transparent)]
    Add(#[from] AddError),
    /// The group is a read-through group, which does not support atomic operations.
    #[error("{0}")]
    HasLoader(String),
    /// The operation was rejected and had no effect.
    #[error(transparent)]
    Refused(#[from] Error),
}

impl From<results::UpdateError> for UpdateError {
    fn from(error: results::UpdateError) -> Self {
        match error {
            results::UpdateError::HasLoader(_) => UpdateError::HasLoader(error.to_string()),
            results::UpdateError::Set(SetError::Remove(error @ RemoveError::Partial(_))) => {
                UpdateError::Unclear(error)
            }
            results::UpdateError::Set(error) => UpdateError::Refused(error.into()),
        }
    }
}
