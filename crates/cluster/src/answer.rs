//! The origin, result and errors of a Get.

use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::value::{Entry, Outcome};
use thiserror::Error;
use tokio::time::Instant;

use crate::loader::{LoadError, SourceError, SourceStatus};

/// Where a Get comes from. A client's Get may be fetched from the owner; a peer's Get is always answered here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// An application.
    Client,
    /// A peer that considers this node the key's owner. Its Get is never forwarded.
    Peer,
}

/// Where an answer was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// This node's main cache.
    Main,
    /// This node's hot cache.
    Hot,
    /// Another node.
    Peer,
    /// The loader, called by this node.
    Loader,
    /// An expired entry on this node or the owner, served during a refresh or because the loader failed.
    Stale,
}

/// The result of a successful Get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The entry: a value, or "no such key".
    pub entry: Entry,
    /// Where it was found.
    pub source: Source,
    /// False if the requesting peer must not cache the entry.
    pub keep: bool,
    /// What the source says about the entry.
    pub metadata: Metadata,
    /// True if the entry came from a cache, on this node or another.
    pub is_hit: bool,
    /// True if "no such key" only means that the key is not cached, and that no caller has loaded it.
    pub lacks_getter: bool,
}

impl Answer {
    /// An answer with this item. It is a hit unless it comes from the loader.
    #[must_use]
    pub fn new(Item { entry, metadata }: Item, source: Source, keep: bool) -> Self {
        Answer { entry, source, keep, metadata, is_hit: source != Source::Loader, lacks_getter: false }
    }

    /// An answer with this item from a cache.
    #[inline(always)]
    #[must_use]
    pub fn hit(Item { entry, metadata }: Item, source: Source, keep: bool) -> Self {
        Answer { entry, source, keep, metadata, is_hit: true, lacks_getter: false }
    }

    /// The answer for a key that no caller has loaded. It has expired, so that nobody caches it.
    #[must_use]
    pub fn without_getter(now: Instant) -> Self {
        let entry =
            Entry { outcome: Outcome::NotFound, loaded: now, expires: Some(now), source_version: None };
        Answer { lacks_getter: true, ..Answer::new(entry.into(), Source::Loader, false) }
    }

    /// Bytes of the value and the metadata.
    #[inline]
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.entry.value_bytes() + self.metadata.len()
    }

    /// The entry with its metadata.
    #[must_use]
    pub fn into_item(self) -> Item {
        Item { entry: self.entry, metadata: self.metadata }
    }
}

/// Why a Get failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum GetError {
    /// The node has no membership yet or, in a key-value group, no reachable node is in sync.
    #[error("node has no membership yet, or no reachable node is in sync; try another node")]
    NotReady,
    /// The loader failed or is overloaded, here or on the owner. Other nodes are not asked.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The caller's deadline passed.
    #[error("the deadline passed before the key was answered")]
    DeadlineExceeded,
}

impl GetError {
    /// Part of the error message for a flight that ended without a result, which indicates a bug in this library.
    pub const LOST: &'static str = "the call failed inside this node";

    /// The error for a flight that ended without a result.
    pub fn lost(group: &str) -> Self {
        LoadError::internal(format!("group {group}: {}; try again", Self::LOST)).into()
    }
}

/// A [`GetError`] with what the source said.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{error}")]
pub struct GetFailure {
    /// Why the Get failed.
    pub error: GetError,
    /// What the source said, to this node or to the owner.
    pub status: SourceStatus,
}

impl From<GetError> for GetFailure {
    fn from(error: GetError) -> Self {
        GetFailure { error, status: SourceStatus::default() }
    }
}

impl From<LoadError> for GetFailure {
    fn from(error: LoadError) -> Self {
        GetError::Load(error).into()
    }
}

impl From<SourceError> for GetFailure {
    fn from(SourceError { error, status }: SourceError) -> Self {
        GetFailure { error: error.into(), status }
    }
}
