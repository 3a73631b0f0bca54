//! The `CacheCluster` types with their CEL rules, and the files that are generated from them.
//!
//! * [`cluster`]: the object itself. Start here. The types of its groups, loaders, access and invalidation are in
//!   `groupcache-settings`.
//! * [`tls`]: certificates of the cluster port and of the data port.
//! * [`scheduling`]: the machines on which nodes run; [`metadata`]: the user's own labels and annotations.
//! * [`service`]: the Service with one address for all nodes.
//! * [`upkeep`]: the objects that the operator keeps beside the pods, and whether it manages the cluster at all.
//! * [`status`]: the status that the operator writes.
//! * [`manifest`]: the YAML of the definition, plain and for the chart; [`mod@reference`]: the page that explains it.
//! * [`fields`]: the names of all fields; [`schema`]: the schema alone; [`generated`]: all generated files.
//!
//! This crate does not call the API server. The operator checks every object again, because the definition in a cluster
//! may be older than the operator.

#![allow(
    unreachable_pub,
    reason = "the derive macro repeats each struct as `pub` in a place that other modules cannot reach"
)]

pub mod cluster;
pub mod fields;
pub mod generated;
mod kubernetes;
pub mod management;
pub mod manifest;
pub mod metadata;
pub mod reference;
pub mod scheduling;
pub mod schema;
pub mod service;
pub mod status;
pub mod tls;

pub use cluster::{CacheCluster, CacheClusterSpec};
pub use status::CacheClusterStatus;
