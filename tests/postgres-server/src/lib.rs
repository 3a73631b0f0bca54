//! A real PostgreSQL in a temporary directory, for tests and the demo.
//!
//! * [`server`]: creates, starts and stops it. [`client`]: runs `psql` and other binaries against it.

pub mod client;
pub mod server;
