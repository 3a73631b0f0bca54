//! Loads PostgreSQL rows by key, and reports the keys that transactions change.
//!
//! This is the only crate that uses the database driver. It is internal to the project and has no stable API (see
//! `docs/reference/rust-api.md`).
//!
//! * [`database`]: a bounded connection pool.
//! * [`row_result`]: the result for each key.
//! * [`server`]: the trait through which the caller provides connections and credentials.
//! * `connection`: one connection and its prepared statements.
//! * `query`: wraps the user's query in a statement that returns each row as bytes.
//! * [`error`]: errors that affect all keys.
//! * [`feed`]: the change feed.

mod connection;
pub mod database;
pub mod error;
pub mod feed;
mod query;
pub mod row_result;
pub mod server;
