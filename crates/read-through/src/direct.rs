//! What lets a write skip the nodes that cannot have its key. See `docs/design/direct-writes.md`.
//!
//! A write reaches its key's replicas, and all members if a mark says that another node may have a copy. These tables
//! are in `cache`. `restrict` drops the entries that such writes would miss, and a node calls `group_replicas`.

pub(crate) mod group_replicas;
pub(crate) mod restrict;
