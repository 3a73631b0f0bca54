//! Requests and results of Gets.

use groupcache_store::value::Entry;
use thiserror::Error;

use crate::loader::LoadError;

/// Where a Get comes from. A client's Get may be fetched from the owner; a peer's Get is always answered here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// An application.
    Client,
    /// Another node, which takes this one for the key's owner. Its Get is never forwarded.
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
    /// A cache of this node or of the owner, with an entry that has expired: it is being refreshed, or the loader
    /// fails.
    Stale,
}

/// The answer of a Get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The entry: a value, or "no such key".
    pub entry: Entry,
    /// Where it was found.
    pub source: Source,
    /// False if a peer that asked must not keep a copy.
    pub keep: bool,
}

/// Why a Get has no answer.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum GetError {
    /// The node knows no membership yet; or the group has no loader, and no node that can be reached holds all of it.
    #[error("this node knows no membership yet, or no node that holds the whole group; try another node")]
    NotReady,
    /// The loader failed or is overloaded, here or at the owner. Other nodes are not asked.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The caller's deadline passed.
    #[error("the deadline passed before the key was answered")]
    DeadlineExceeded,
}

impl GetError {
    /// A part of the message for a flight that ended without a result, which is a fault of this library.
    pub const LOST: &'static str = "the call failed inside this node";

    /// The error for a flight that ended without a result.
    pub(super) fn lost(group: &str) -> Self {
        LoadError::internal(format!("group {group}: {}; try again", Self::LOST)).into()
    }
}
