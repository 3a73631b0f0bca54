//! Starts nodes and other servers for tests and benchmarks, talks to them and waits for them.
//!
//! It depends on no product crate, so it also starts the binaries of other releases. It depends on no async runtime,
//! because `cargo xtask` would have to compile that first.

pub mod admin;
pub mod metrics;
pub mod node;
pub mod ports;
pub mod process;
pub mod redis;
pub mod wait;
