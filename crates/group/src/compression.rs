//! Gives a node's compressor the caches of a group.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::sync::Arc;

pub use groupcache_store::cache::{Caches, CompressionStatus};

use crate::group::Group;

/// The caches of a read-through group, and whether its settings let them be compressed. A Flush replaces them.
#[must_use]
pub fn caches_of(group: &Group) -> Option<(Arc<Caches>, bool)> {
    Some(group.kind.read_through()?.compressible_caches())
}
