//! A real PostgreSQL in a temporary directory, for tests and the demo.
//!
//! * [`server`]: creates, starts and stops it. [`client`]: runs `psql` and other binaries against it.
//! * [`pooler`]: a PgBouncer in front of it.

pub mod client;
pub mod pooler;
pub mod server;
