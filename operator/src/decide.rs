//! Pure decision logic: a cluster's desired objects, the next pod of a rollout, the canary for new defaults, and
//! deferred configuration.
//!
//! Membership decisions are in `groupcache-control`, which all control planes share.

pub mod canary;
pub mod capacity;
pub mod clients;
pub mod deferred;
pub mod fit_check;
pub mod peers;
pub mod pinned;
pub mod plan;
pub mod roll;
pub mod room;
pub mod surge;

#[cfg(test)]
mod tests;
