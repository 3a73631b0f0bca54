//! Example loaders and applications. Each is small, complete and meant to be copied.
//!
//! * [`unicode`]: a gRPC loader backed by an SQL table, with fault injection for demos and tests.
//! * `python-loader/`: an HTTP loader that uses only Python's standard library.

pub mod unicode;
