//! Why a Remove, Set or Flush failed, and at which nodes.

use thiserror::Error;

/// Why a Remove failed. Entries that it has purged stay purged.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RemoveError {
    /// The node is not a member yet or, in a key-value group, is not in sync.
    #[error("node is not a member yet, or is not in sync; try another node")]
    NotReady,
    /// Some nodes could not be reached and may still serve copies. Each is listed with the reason.
    #[error("not every node acknowledged: {}", .0.iter().map(|f| format!("{}: {}", f.node, f.reason)).collect::<Vec<_>>().join("; "))]
    Partial(Vec<NodeFailure>),
}

/// The failure reason for a node that rejected a write.
pub(super) const TOO_LATE: &str = "conflict with a concurrent write to the key; try again";

/// The failure reason for a node whose release lacks atomic operations.
pub(super) const OLD_RELEASE: &str =
    "its release does not support atomic operations: upgrade all nodes first";

/// A node that did not acknowledge a purge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFailure {
    /// The node's name.
    pub node: String,
    /// The reason.
    pub reason: String,
}
