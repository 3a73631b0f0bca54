//! The results and errors of fill locks, summaries and atomic operations.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::Answer;
use groupcache_cluster::failure::{RemoveError, SetError};
use groupcache_cluster::operation::{ETag, Effect};
use groupcache_cluster::replica::FillLock;
use groupcache_store::value::Entry;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::time::Instant;

/// Why a value was not filled in.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FillError {
    /// The token does not belong to this key.
    #[error("this is not a fill token of this key: use the token that the Get of this key returned")]
    Foreign,
    /// The token belongs to this key, but it or a later one was used, or another caller holds the fill lock now.
    #[error(
        "the fill token is no longer valid: the key was filled, written or removed, or the node has restarted; get the key again"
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
    Lock(FillLock),
}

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

/// A value without its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Its length.
    pub bytes: usize,
    /// The time until it expires.
    pub ttl: Option<Duration>,
}

impl Summary {
    /// `None` if the entry has no value.
    #[must_use]
    pub fn of(entry: &Entry, now: Instant) -> Option<Self> {
        Some(Summary { bytes: entry.value()?.len(), ttl: entry.remaining(now) })
    }
}

/// What the caller of an atomic operation needs of the former value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Returning {
    /// Its bytes.
    Value,
    /// At most its ETag.
    ETag,
}

/// The value before an atomic operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Former {
    /// Its bytes.
    Value(Bytes),
    /// It has stayed at the primary, which only [`Returning::ETag`] allows.
    Omitted(ETag),
}

impl Former {
    /// The value's ETag.
    #[must_use]
    pub fn etag(&self) -> ETag {
        match self {
            Former::Value(value) => ETag::of(value),
            Former::Omitted(etag) => *etag,
        }
    }

    /// The value, unless it is omitted.
    #[must_use]
    pub fn into_value(self) -> Option<Bytes> {
        match self {
            Former::Value(value) => Some(value),
            Former::Omitted(_) => None,
        }
    }
}

/// An [`Effect`] whose former value may be omitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// See [`Effect::conditions_hold`].
    pub conditions_hold: bool,
    /// See [`Effect::former`].
    pub former: Option<Former>,
    /// See [`Effect::sum`].
    pub sum: Option<i64>,
}

impl From<Effect> for Applied {
    fn from(Effect { conditions_hold, former, sum }: Effect) -> Self {
        Applied { conditions_hold, former: former.map(Former::Value), sum }
    }
}

/// The result of a Remove.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Removed {
    /// How many of the keys had a value.
    pub existed: usize,
    /// The indexes of the keys that were not removed, and need another attempt. Empty if attempts do not expire.
    pub skipped: Vec<usize>,
}
