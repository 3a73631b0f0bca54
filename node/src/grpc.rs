//! The gRPC interface for applications: `groupcache.v1`.
//!
//! * [`server`]: the service. `batch` and `stream` answer many Gets on one stream, `update` atomic operations.
//! * `unary_body` and `stream_body`: the memory for requests while they arrive.

mod batch;
pub mod server;
mod stream;
pub(crate) mod stream_body;
pub(crate) mod unary_body;
mod update;
