//! The origin, result and errors of a Get.

use groupcache_store::value::Entry;
use thiserror::Error;

use crate::loader::LoadError;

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
    pub(super) fn lost(group: &str) -> Self {
        LoadError::internal(format!("group {group}: {}; try again", Self::LOST)).into()
    }
}
