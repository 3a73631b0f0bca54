//! The results and errors of fill locks and atomic operations.

use std::sync::Arc;

use groupcache_cluster::answer::Answer;
use groupcache_cluster::failure::{RemoveError, SetError};
use groupcache_cluster::replica::Turn;
use thiserror::Error;

/// Why a value was not filled in.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FillError {
    /// The token does not belong to this key.
    #[error("this is not a fill token of this key: use the token that the Get of this key returned")]
    Foreign,
    /// The token belongs to this key, but it or a later one was used, or another caller holds the fill lock now.
    #[error(
        "the fill token is no longer valid: the key was filled, or the node has restarted; get the key again"
    )]
    Lapsed,
    /// The value could not be stored.
    #[error(transparent)]
    Set(#[from] SetError),
}

/// The result of a Get that may fill a missing key in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GetOrLock {
    /// An answer: a value, or "no such key".
    Answer(Answer),
    /// The key is missing, and this caller holds its fill lock.
    Turn(FillLock),
}

/// See [`GetOrLock::Turn`].
pub type FillLock = Turn;

/// Why a key was not updated.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum UpdateError {
    /// Values of this group come from a loader, so a change that depends on the present one could be lost.
    #[error(
        "the group {0} has a loader: conditions, numbers and other atomic operations need a group without one"
    )]
    HasLoader(Arc<str>),
    /// The value could not be stored everywhere. The update may have taken effect.
    #[error(transparent)]
    Set(#[from] SetError),
}

impl From<RemoveError> for UpdateError {
    fn from(error: RemoveError) -> Self {
        UpdateError::Set(error.into())
    }
}
