//! SQL loaders and change feeds, with a real PostgreSQL. It must be installed, so plain `cargo test` leaves these out:
//! run `cargo xtask test services`, which installs it.

#![allow(clippy::unwrap_used, reason = "a test should stop at the first unexpected result")]

mod connecting;
mod connection_limits;
mod encryption;
mod fed_cluster;
mod feed_keys;
mod feed_outages;
mod feed_random;
mod feed_servers;
mod feed_tags;
mod feeds;
#[expect(dead_code, reason = "the node's other tests use the rest")]
#[path = "../node/fixtures.rs"]
mod fixtures;
mod movable_address;
mod postgres_server;
mod queries;
mod query_checks;
#[expect(dead_code, reason = "the node's other tests use the rest")]
#[path = "../node/support.rs"]
mod support;
