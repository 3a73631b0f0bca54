//! Why a Remove, Set or Flush failed, and at which nodes.

pub use groupcache_cluster::failure::{NodeFailure, RemoveError};

/// The failure reason for a node that rejected a write.
pub(super) const TOO_LATE: &str = "conflict with a concurrent write to the key; try again";

/// The failure reason for a node whose release lacks atomic operations.
pub(super) const OLD_RELEASE: &str =
    "its release does not support atomic operations: upgrade all nodes first";
