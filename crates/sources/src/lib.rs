//! The data sources of a cache node: loaders that fetch values, and change feeds that invalidate them.
//!
//! * [`loaders`]: clients for the user's loaders and databases, with overload protection.
//! * [`feeds`]: invalidates entries when their rows change in a database.
//! * [`queries`]: checks the queries of SQL loaders.
//! * [`loader_changes`]: flushes a group whose source, query or tag headers change. `flushing` does that on all nodes.
//! * [`secrets`]: the Secret values that they need.
//!
//! This crate is independent of the application-facing ports. It is internal to the project and has no stable API (see
//! `docs/reference/rust-api.md`).

pub mod feeds;
mod flushing;
pub mod loader_changes;
pub mod loaders;
pub mod queries;
pub mod secrets;
