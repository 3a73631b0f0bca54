//! Where the values of a node come from, and how it learns that they have changed.
//!
//! * [`loaders`]: clients of the user's loaders and databases, with the limits that protect them.
//! * [`feeds`]: remove from the groups what changes in a database.
//! * [`secrets`]: the values of Secrets that both need.
//!
//! This crate knows nothing of the ports for applications.

pub mod feeds;
pub mod loaders;
pub mod secrets;
