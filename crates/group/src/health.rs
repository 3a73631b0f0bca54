//! The replicas and the memory of key-value groups, for metrics and status reports.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::sync::Arc;

use groupcache_key_value::Engine;
pub use groupcache_key_value::LayoutChanges;
pub use groupcache_key_value::health::{Health, Redundancy, Replication};

use crate::group::Group;

/// The health of the key-value groups among these.
#[must_use]
pub fn of(groups: &[Arc<Group>]) -> Vec<Health> {
    groups.iter().filter_map(|group| group.kind.engine()).map(Engine::health).collect()
}
