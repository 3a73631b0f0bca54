//! The detailed results of a load: values with metadata, "not modified", and errors with what the source said.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use groupcache_store::metadata::Metadata;
use groupcache_store::value::Outcome;
use thiserror::Error;

use crate::loader::{LoadError, Loaded};

/// The result of [`Loader::load`](crate::loader::Loader::load).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SourceAnswer {
    /// The value, or "no such key". `None`: the cached value is not modified.
    pub outcome: Option<Outcome>,
    /// See [`Loaded::ttl`]. With a TTL of zero, a value that has validators is retained for revalidation, but never
    /// served from the cache.
    pub ttl: Option<Duration>,
    /// The source's own version of the value.
    pub version: Option<u64>,
    /// What the source says about the value.
    pub metadata: Metadata,
    /// True if a client has only asked for the load in order to store this value, so that it stands for no miss.
    pub is_uncounted: bool,
    /// The memory that the loader has reserved for the value.
    pub memory: ReservedMemory,
}

/// A loader's reservation for the memory of a value. The group drops it once it has cached the value.
#[derive(Clone, Default)]
pub struct ReservedMemory {
    _reservation: Option<Arc<dyn Send + Sync + RefUnwindSafe + UnwindSafe>>,
}

impl ReservedMemory {
    /// Holds this reservation until the last clone is dropped.
    #[must_use]
    pub fn new(reservation: impl Send + Sync + RefUnwindSafe + UnwindSafe + 'static) -> Self {
        ReservedMemory { _reservation: Some(Arc::new(reservation)) }
    }
}

/// It is no part of what the source has answered.
impl PartialEq for ReservedMemory {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ReservedMemory {}

impl fmt::Debug for ReservedMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReservedMemory").finish_non_exhaustive()
    }
}

impl SourceAnswer {
    /// A value, or "no such key", with its metadata.
    #[must_use]
    pub fn new(Loaded { outcome, ttl, version }: Loaded, metadata: Metadata) -> Self {
        SourceAnswer {
            outcome: Some(outcome),
            ttl,
            version,
            metadata,
            is_uncounted: false,
            memory: ReservedMemory::default(),
        }
    }

    /// The cached value is still current, and gets a new TTL. `metadata` replaces the cached metadata.
    #[must_use]
    pub fn not_modified(ttl: Option<Duration>, metadata: Metadata) -> Self {
        SourceAnswer {
            outcome: None,
            ttl,
            version: None,
            metadata,
            is_uncounted: false,
            memory: ReservedMemory::default(),
        }
    }

    /// The answer without its metadata.
    ///
    /// # Errors
    /// If it is "not modified", which answers only a revalidation.
    pub fn into_loaded(self) -> Result<Loaded, LoadError> {
        let unasked =
            || LoadError::internal("the source answered an unconditional load with \"not modified\"".into());
        Ok(Loaded { outcome: self.outcome.ok_or_else(unasked)?, ttl: self.ttl, version: self.version })
    }
}

impl From<Loaded> for SourceAnswer {
    fn from(loaded: Loaded) -> Self {
        SourceAnswer::new(loaded, Metadata::NONE)
    }
}

/// What the source said instead of a value. The default is a failure without details.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SourceStatus {
    /// True if the source works, and has answered about this key, for example that it is forbidden or has moved. Such
    /// an answer drops the cached value, and is never replaced by a stale one.
    pub is_about_key: bool,
    /// The status of an HTTP source.
    pub http_status: Option<u16>,
    /// Where a redirect points to. Other nodes accept up to [`SourceStatus::MAX_LOCATION_BYTES`] of printable ASCII.
    pub location: Option<Arc<str>>,
    /// How long the source has asked its callers to wait.
    pub retry_after: Option<Duration>,
    /// True if the source meant its answer for one caller; see [`Metadata::is_private`].
    pub is_private: bool,
}

impl SourceStatus {
    /// The maximum length of [`SourceStatus::location`].
    pub const MAX_LOCATION_BYTES: usize = 2048;
}

/// Why a load has no value, with what the source said.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{error}")]
#[non_exhaustive]
pub struct SourceError {
    /// The error for the callers.
    pub error: LoadError,
    /// What the source said.
    pub status: SourceStatus,
}

impl SourceError {
    /// An error with what the source said.
    #[must_use]
    pub fn new(error: LoadError, status: SourceStatus) -> Self {
        SourceError { error, status }
    }
}

impl From<LoadError> for SourceError {
    fn from(error: LoadError) -> Self {
        SourceError::new(error, SourceStatus::default())
    }
}
