//! The error of all calls.

use groupcache_group::group::{GetError, RemoveError, SetError};
use groupcache_group::value::KeyError;
use thiserror::Error;

/// The reason why a call failed.
#[derive(Debug, Error)]
pub enum Error {
    /// The cache could not be started.
    #[error("the cache could not start: {0:#}")]
    Start(anyhow::Error),
    /// A group was used before its cache was started.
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
    /// The value could not be written as JSON, or read as the type of this group.
    #[error("group {group}: the value cannot be converted to or from JSON: {cause}")]
    Value {
        /// The group.
        group: String,
        /// The error of the conversion.
        cause: serde_json::Error,
    },
}
