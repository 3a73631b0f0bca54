//! Keeps a node within its limits, although it may not drop entries on its own. See `docs/design/eviction.md`.
//!
//! A primary holds `reservations` at the replicas of its keys. Each node grants them from its `budget`, and starts an
//! `eviction` when that is used up. The `manager` connects the three under the replica's lock, and the `worker` does
//! what no write has triggered. The `clock` lets entries age at the same pace on all nodes, and a `repair` follows an
//! upgrade.

mod budget;
mod clock;
pub(crate) mod context;
mod eviction;
pub(crate) mod manager;
mod repair;
pub(crate) mod reservations;
pub(crate) mod worker;
