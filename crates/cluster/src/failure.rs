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

/// A node that did not acknowledge a purge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFailure {
    /// The node's name.
    pub node: String,
    /// The reason.
    pub reason: String,
}

/// Why a Set failed. Entries that it has purged stay purged: the next Get loads the key.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SetError {
    /// The value is over the group's limit, or over half of its cache. If both numbers are 0, the group
    /// [is full](SetError::is_full).
    #[error("{}", too_large_message(*.bytes, *.limit))]
    TooLarge {
        /// The value's length.
        bytes: usize,
        /// The group's limit.
        limit: usize,
    },
    /// The value is outdated: a Remove or Set has specified a higher version of the source.
    #[error(
        "version {version} is older than that of an earlier Remove or Set of this key; if the source's versions were reset, remove the key without a version first"
    )]
    Outdated {
        /// The value's version.
        version: u64,
    },
    /// The key belongs to a Go process that can never store it.
    #[error(
        "this key can never be Set, so do not try again: its owner {owner} is a Go process whose library does not support Set. The nodes have removed the old value, as by a Remove"
    )]
    NeverStored {
        /// The URL of the process.
        owner: String,
    },
    /// A node could not be reached.
    #[error(transparent)]
    Remove(#[from] RemoveError),
}

impl SetError {
    /// The error of a write that needs more memory than a group that forbids eviction has left.
    #[must_use]
    pub const fn full() -> Self {
        // A new variant would break applications that match all of them. No value that is too large has 0 bytes.
        SetError::TooLarge { bytes: 0, limit: 0 }
    }

    /// True if the group is full and forbids eviction. Nothing was changed.
    #[must_use]
    pub fn is_full(&self) -> bool {
        *self == Self::full()
    }
}

fn too_large_message(bytes: usize, limit: usize) -> String {
    if (SetError::TooLarge { bytes, limit }).is_full() {
        return "the group is full and forbids eviction; a key that needs more memory was not written. Remove keys, or raise its maxBytes or maxKeys".to_owned();
    }
    format!("the value is {bytes} bytes long; a value of this group is at most {limit} bytes")
}
