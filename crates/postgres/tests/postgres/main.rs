//! Connections, loads and change feeds with a real PostgreSQL and PgBouncer. They must be installed, so plain
//! `cargo test` leaves these out: run `cargo xtask test services`, which installs them.
//!
//! Tests in a module named `long` run only with `--all`.

#![allow(clippy::unwrap_used, reason = "a test should stop at the first unexpected result")]

mod feed_advice;
mod feed_fingerprints;
mod feed_reader;
mod feed_support;
mod feed_templates;
mod inspection;
mod limits;
mod poolers;
mod support;
