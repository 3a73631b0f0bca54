//! Selects the entries to invalidate by their tags or by prefixes of their keys.

use std::sync::Arc;

use bytes::Bytes;
use groupcache_store::tags::{TagError, check_tag};
use thiserror::Error;

use crate::failure::RemoveError;

/// The maximum number of tags and prefixes in one [`Selector`]: as many as keys in a Remove.
pub const MAX_SELECTED: usize = 1024;

/// The maximum length of a prefix: that of a key, by default.
pub const MAX_PREFIX_BYTES: usize = 1024;

/// The entries that have any of some tags, or whose keys start with any of some prefixes. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector(Arc<(Vec<String>, Vec<Bytes>)>);

/// Why a [`Selector`] is not valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SelectorError {
    /// There are no tags and prefixes, or more than [`MAX_SELECTED`].
    #[error("{0} tags and prefixes; name 1 to {MAX_SELECTED} at a time")]
    Count(usize),
    /// A tag is not valid.
    #[error(transparent)]
    Tag(#[from] TagError),
    /// A prefix is empty, or longer than [`MAX_PREFIX_BYTES`].
    #[error(
        "a prefix is {0} bytes long; it must be 1 to {MAX_PREFIX_BYTES} bytes. Use Flush to remove all keys"
    )]
    Prefix(usize),
}

impl Selector {
    /// Selects the entries that match any of the tags or prefixes.
    ///
    /// # Errors
    /// See [`SelectorError`].
    pub fn new(tags: Vec<String>, prefixes: Vec<Bytes>) -> Result<Self, SelectorError> {
        let count = tags.len() + prefixes.len();
        if !(1..=MAX_SELECTED).contains(&count) {
            return Err(SelectorError::Count(count));
        }
        tags.iter().try_for_each(|tag| check_tag(tag.as_bytes()).map(drop))?;
        match prefixes.iter().find(|prefix| !(1..=MAX_PREFIX_BYTES).contains(&prefix.len())) {
            Some(invalid) => Err(SelectorError::Prefix(invalid.len())),
            None => Ok(Selector(Arc::new((tags, prefixes)))),
        }
    }

    /// The tags.
    #[must_use]
    pub fn tags(&self) -> &[String] {
        &self.0.0
    }

    /// The prefixes.
    #[must_use]
    pub fn prefixes(&self) -> &[Bytes] {
        &self.0.1
    }
}

/// Why a removal by tag or prefix failed. Entries that it has purged stay purged.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum RemoveMatchingError {
    /// The tags or prefixes are not valid.
    #[error(transparent)]
    Invalid(#[from] SelectorError),
    /// The group has no loader.
    #[error("{0} is a key-value group; only read-through groups support tags and removal by prefix")]
    KeyValueGroup(Arc<str>),
    /// Go processes own some of the keys.
    #[error("the ring has Go processes, which cannot remove by tag or prefix; remove keys by name")]
    GoProcesses,
    /// As for any Remove.
    #[error(transparent)]
    Remove(#[from] RemoveError),
}
