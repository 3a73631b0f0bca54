//! Starts nodes and other servers for tests and benchmarks.
//!
//! It depends on no product crate, so it also starts the binaries of other releases.

pub mod node;
pub mod ports;
pub mod process;
