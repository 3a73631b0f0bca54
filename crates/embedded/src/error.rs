//! The errors of calls.

use groupcache_group::group::{self, GetError, RemoveError, SetError};
use groupcache_group::operation::AddError;
use groupcache_group::value::KeyError;
use thiserror::Error;

/// The reason why a call failed.
#[derive(Debug, Error)]
pub enum Error {
    /// The cache, or a group that was added later, could not be started.
    #[error("the cache could not start: {0:#}")]
    Start(anyhow::Error),
    /// A group was used before its cache was started, or after it was removed.
    #[error("the group {0} is not running: call Cache::start first, and keep the value that it returns")]
    NotStarted(String),
    /// This instance has no ring with the others yet, or its ring has lost the majority.
    #[error("this instance is not ready: {0}")]
    NotReady(String),
    /// The key is empty or too long.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The value could not be read or loaded.
    #[error(transparent)]
    Get(#[from] GetError),
    /// Some instances did not confirm that they removed the key.
    #[error(transparent)]
    Remove(#[from] RemoveError),
    /// The value was not stored.
    #[error(transparent)]
    Set(#[from] SetError),
    /// The value could not be written in the format of this group, or read as its type.
    #[error("group {group}: the value cannot be converted to or from the format of the group: {cause}")]
    Value {
        /// The group.
        group: String,
        /// The error of the conversion. Of other formats than JSON it has the message.
        cause: serde_json::Error,
    },
}

/// The reason why an atomic operation has no result.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum UpdateError {
    /// The operation may have been made, once, but not every instance has confirmed it. Get the key before you call
    /// again.
    #[error("the operation may have been made: {0}")]
    Unclear(RemoveError),
    /// The operation was made, but the former value is not of the group's type.
    #[error("the operation was made, but the former value is lost: {0}")]
    Former(Box<Error>),
    /// Nothing can be added to the value.
    #[error(transparent)]
    Add(#[from] AddError),
    /// The group has a loader.
    #[error("{0}")]
    HasLoader(String),
    /// Nothing was changed, for one of the reasons for which other calls fail.
    #[error(transparent)]
    Refused(#[from] Error),
}

impl From<group::UpdateError> for UpdateError {
    fn from(error: group::UpdateError) -> Self {
        match error {
            group::UpdateError::HasLoader(_) => UpdateError::HasLoader(error.to_string()),
            group::UpdateError::Set(SetError::Remove(error @ RemoveError::Partial(_))) => {
                UpdateError::Unclear(error)
            }
            group::UpdateError::Set(error) => UpdateError::Refused(error.into()),
        }
    }
}
