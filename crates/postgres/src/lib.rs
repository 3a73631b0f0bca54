//! Loads PostgreSQL rows by key, and reports the keys that transactions change.
//!
//! This is the only crate that uses the database driver. It is internal to the project and has no stable API (see
//! `docs/reference/rust-api.md`).
//!
//! * [`database`]: loads keys through a bounded `pool` of connections. `search` runs the statements of one load.
//!   `prepared` keeps them in the session, unless a pooler shares that. `share` sizes the pool, and `pooling`
//!   finds out a pooler's mode.
//! * [`query`]: wraps the user's query in a statement that returns each row as bytes.
//! * [`inspection`]: asks the server what a query reads, and compares that with the change feed.
//! * [`row_result`]: the result for each key.
//! * [`server`]: the trait through which the caller provides connections and credentials. [`socket`] counts them.
//!   `password_guard` keeps the cleartext password from an unverified server.
//! * [`connection`]: runs statements within time limits. [`identity`]: the server that it has reached.
//! * [`replay`]: how far standbys had got when loads read from them.
//! * [`error`]: errors that affect all keys.
//! * [`feed`]: the change feed.

pub mod connection;
pub mod database;
pub mod error;
pub mod feed;
pub mod identity;
pub mod inspection;
mod password_guard;
mod pool;
mod pooling;
mod prepared;
pub mod query;
pub mod replay;
pub mod row_result;
mod search;
pub mod server;
mod share;
pub mod socket;
