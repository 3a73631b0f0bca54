//! A real PostgreSQL in a temporary folder, for tests and the demo.
//!
//! * [`server`]: creates, starts and stops it. [`client`]: runs `psql` and other programs against it.

pub mod client;
pub mod server;
