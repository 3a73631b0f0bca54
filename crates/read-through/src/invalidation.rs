//! Removes and Sets. `remove` and `set` coordinate them, and `purge` is their step on each node.
//!
//! Purges of tags and prefixes leave tombstones, which hide entries until `sweep` has freed them.

pub(crate) mod purge;
pub(crate) mod remove;
pub(crate) mod set;
pub(crate) mod sweep;
