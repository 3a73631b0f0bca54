//! Keys, values and entries.

use std::borrow::Borrow;
use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;
use tokio::time::Instant;

/// A key: arbitrary bytes, from 1 byte up to the group's limit. A string key is its UTF-8 encoding.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Key(Bytes);

/// Why some bytes are not a valid key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum KeyError {
    /// The key has no bytes.
    #[error("the key is empty; a key is 1 to {limit} bytes")]
    Empty {
        /// The group's limit in bytes.
        limit: usize,
    },
    /// More bytes than the group allows.
    #[error("the key is {len} bytes long; a key of this group is 1 to {limit} bytes")]
    TooLong {
        /// The key's length in bytes.
        len: usize,
        /// The group's limit in bytes.
        limit: usize,
    },
}

impl Key {
    /// A key of at most `limit` bytes.
    ///
    /// # Errors
    /// If it is empty or too long.
    pub fn new(bytes: impl Into<Bytes>, limit: usize) -> Result<Self, KeyError> {
        let key = Key(bytes.into());
        key.check_length(limit).map(|()| key)
    }

    /// Checks the key against another limit.
    ///
    /// # Errors
    /// If it is empty or too long.
    pub fn check_length(&self, limit: usize) -> Result<(), KeyError> {
        Key::check(&self.0, limit)
    }

    /// Checks bytes as [`Key::new`] does, without a copy.
    ///
    /// # Errors
    /// If they are empty or too long.
    pub fn check(bytes: &[u8], limit: usize) -> Result<(), KeyError> {
        match bytes.len() {
            0 => Err(KeyError::Empty { limit }),
            len if len > limit => Err(KeyError::TooLong { len, limit }),
            _ => Ok(()),
        }
    }

    /// The key's bytes.
    #[inline]
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The key's bytes, shared.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        self.0.clone()
    }

    /// Copies the key to a buffer of its own, so that it does not keep a received message in memory.
    pub fn compact(&self) -> Self {
        Key(Bytes::copy_from_slice(&self.0))
    }

    /// The key of a cached entry. It was checked when the entry was made.
    pub(crate) fn from_entry(bytes: Bytes) -> Self {
        Key(bytes)
    }
}

/// The clone shares the key's bytes.
impl From<&Key> for Key {
    fn from(key: &Key) -> Self {
        key.clone()
    }
}

/// A key argument of a Get: a [`Key`], or a string or byte slice, which is copied only on a miss.
pub trait IntoKey {
    /// The bytes to look up.
    fn bytes(&self) -> &[u8];

    /// Converts to a key, on a miss.
    ///
    /// # Errors
    /// If a string or byte slice is empty or longer than `limit`.
    fn into_key(self, limit: usize) -> Result<Key, KeyError>;
}

impl IntoKey for Key {
    #[inline]
    fn bytes(&self) -> &[u8] {
        self.as_bytes()
    }

    fn into_key(self, _: usize) -> Result<Key, KeyError> {
        Ok(self)
    }
}

impl IntoKey for &Key {
    #[inline]
    fn bytes(&self) -> &[u8] {
        self.as_bytes()
    }

    fn into_key(self, _: usize) -> Result<Key, KeyError> {
        Ok(self.clone())
    }
}

impl<T: AsRef<[u8]> + ?Sized> IntoKey for &T {
    #[inline]
    fn bytes(&self) -> &[u8] {
        self.as_ref()
    }

    fn into_key(self, limit: usize) -> Result<Key, KeyError> {
        Key::new(Bytes::copy_from_slice(self.as_ref()), limit)
    }
}

/// Lets maps look up keys by their bytes.
impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        &self.0
    }
}

/// Keys may be binary, or secrets, so logs show them escaped and truncated.
impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        const MAX_SHOWN: usize = 64;
        let prefix = &self.0[..self.0.len().min(MAX_SHOWN)];
        write!(f, "\"{}\"{}", prefix.escape_ascii(), if self.0.len() > MAX_SHOWN { "…" } else { "" })
    }
}

/// The result of a lookup: a value, or "no such key".
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The value; may be empty.
    Value(Bytes),
    /// There is no such key.
    NotFound,
}

/// An outcome with its age and expiry: what caches hold and Gets return.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The source's answer.
    pub outcome: Outcome,
    /// When its load started.
    pub loaded: Instant,
    /// When the entry expires; `None`: never.
    pub expires: Option<Instant>,
    /// The source's own version of the value, if the loader states one.
    pub source_version: Option<u64>,
}

impl Entry {
    /// True if the entry has expired.
    #[must_use]
    pub fn is_expired(&self, now: Instant) -> bool {
        self.expires.is_some_and(|at| at <= now)
    }

    /// The time until the entry expires; `None`: never.
    #[must_use]
    pub fn remaining(&self, now: Instant) -> Option<Duration> {
        self.expires.map(|at| at.saturating_duration_since(now))
    }

    /// The value; `None` for "no such key".
    #[inline]
    #[must_use]
    pub fn value(&self) -> Option<&[u8]> {
        if let Outcome::Value(bytes) = &self.outcome { Some(bytes) } else { None }
    }

    /// Bytes of the value; 0 for "no such key".
    #[inline]
    #[must_use]
    pub fn value_bytes(&self) -> usize {
        self.value().map_or(0, <[u8]>::len)
    }
}
