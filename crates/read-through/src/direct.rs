//! What lets a write skip the nodes that cannot have its key. See `docs/design/direct-writes.md`.
//!
//! A write reaches its key's `replica_set`, and all members if `marks` says that another node may have a copy.
//! `grant_policy` decides which keys are worth that, and `restrict` drops the entries that such writes would miss.
//! `group_replicas` is how a node drives all that.

pub(crate) mod group_replicas;
pub(crate) mod restrict;
