//! Keeps a node within its limits, although it may not drop entries on its own. See `docs/design/eviction.md`.
//!
//! A primary holds `reservations` at the replicas of its keys. Each node grants them from its `budget`. When that is
//! used up, it turns to `expiry` and then to `eviction`. Their `removals` wait for other nodes, among which there may
//! be `slow_nodes`. The `manager` connects these under the replica's lock, and the `worker` does what no write has
//! triggered. The `clock` lets entries age at the same pace on all nodes, and a new participant runs a `repair`.

mod budget;
mod clock;
pub(crate) mod context;
mod eviction;
mod expiry;
#[cfg(test)]
mod fixtures;
pub(crate) mod manager;
mod removals;
mod repair;
pub(crate) mod reservations;
mod slow_nodes;
#[cfg(test)]
mod tests;
pub(crate) mod worker;
