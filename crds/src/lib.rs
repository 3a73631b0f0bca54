//! The `CacheCluster` types with their CEL rules, and the files that are generated from them.
//!
//! This crate is internal to the project and has no stable API (see `docs/reference/rust-api.md`).
//!
//! * [`cluster`]: the custom resource. Start here. The types for groups, loaders, access and invalidation are in
//!   `groupcache-settings`.
//! * [`tls`]: certificates of the cluster port and the data port; [`clients`]: the generated token.
//! * [`scheduling`]: pod scheduling; [`metadata`]: user-defined labels and annotations.
//! * [`service`]: the load-balanced Service; [`rollout`]: rolling updates.
//! * [`management`]: the management state, and optional resources such as the PodDisruptionBudget.
//! * [`status`]: the status subresource; [`conditions`]: the types of its conditions.
//! * [`manifest`]: the CRD as plain YAML and as a chart template; [`mod@reference`]: the API reference page.
//! * [`fields`]: the list of field paths; [`schema`]: the bare schema; [`generated`]: all generated files.
//!
//! This crate does not call the API server. The operator validates every object again, because the installed CRD may be
//! older than the operator.

#![allow(
    unreachable_pub,
    reason = "the derive macro repeats each struct as `pub` in a place that other modules cannot reach"
)]

pub mod clients;
pub mod cluster;
pub mod conditions;
pub mod fields;
pub mod generated;
mod kubernetes;
pub mod management;
pub mod manifest;
pub mod metadata;
pub mod reference;
pub mod rollout;
pub mod scheduling;
pub mod schema;
pub mod service;
mod sizes;
pub mod status;
pub mod tls;

pub use cluster::{CacheCluster, CacheClusterSpec};
pub use status::CacheClusterStatus;
