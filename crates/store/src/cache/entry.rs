//! What lookups return: copies of an entry that outlive the store's lock.

use std::time::Duration;

use bytes::Bytes;

use crate::freshness::Freshness;
use crate::metadata::{Item, Metadata, StoredTags};
use crate::timestamp::Timestamp;
use crate::value::{Entry, Key, Outcome};

/// The source's version of an entry, and when its load started: they decide which of two entries is the older one.
pub(super) type Age = (Option<u64>, Timestamp);

/// An entry as it was found. It does not follow later changes in the store.
#[derive(Clone, Debug)]
pub struct StoredEntry {
    pub(super) key: Key,
    pub(super) item: Item,
    /// How the entry ages.
    pub freshness: Freshness,
}

impl StoredEntry {
    /// The key.
    pub fn key(&self) -> &Key {
        &self.key
    }

    /// The entry with its metadata.
    pub fn item(&self) -> Item {
        self.item.clone()
    }

    /// The metadata.
    pub fn metadata(&self) -> Metadata {
        self.item.metadata.clone()
    }

    /// The tags in the metadata.
    pub fn tags(&self) -> StoredTags<'_> {
        self.item.metadata.stored_tags()
    }

    /// The source's version of the entry.
    pub fn source_version(&self) -> Option<u64> {
        self.item.source_version
    }
}

/// What decides how an entry may be used. It lacks the value, so it is cheap to keep during a load.
#[derive(Clone, Debug)]
pub struct EntrySummary {
    /// The key.
    pub key: Key,
    /// How the entry ages.
    pub freshness: Freshness,
    /// False for "no such key".
    pub has_value: bool,
    /// The source's limit on serving it during a refresh.
    pub stale_while_revalidate: Option<Duration>,
    /// The source's limit on serving it in place of a failure.
    pub stale_if_error: Option<Duration>,
}

/// The part of an entry that is read under the store's lock. It is small, because it is moved several times on its way
/// out.
#[derive(Debug)]
pub struct Hit {
    /// The source's answer.
    pub outcome: Outcome,
    pub(super) loaded: Timestamp,
    pub(super) expires: Timestamp,
    /// The source's version, if it states one.
    pub source_version: Option<u64>,
}

impl Hit {
    /// A number whose lowest bits differ between entries, and that costs nothing to compute.
    #[inline(always)]
    pub fn entry_number(&self) -> usize {
        self.loaded.lowest_bits()
    }

    pub(super) fn into_value(self) -> Option<Bytes> {
        match self.outcome {
            Outcome::Value(value) => Some(value),
            Outcome::NotFound => None,
        }
    }

    /// The entry.
    #[inline(always)]
    pub fn entry(self) -> Entry {
        Entry {
            outcome: self.outcome,
            loaded: self.loaded.instant(),
            expires: self.expires.unless_never(),
            source_version: self.source_version,
        }
    }
}
