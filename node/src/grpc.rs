//! The gRPC interface for applications: `groupcache.v1`.
//!
//! * [`server`]: the service. `batch` and `stream` answer many Gets on one stream, `update` atomic operations.
//! * `unary_body` and `stream_body`: the memory for requests while they arrive. `compression`: gzip.
//! * `describe`: the one call of the cluster port that applications may make. `draining`: ends health watches.

mod batch;
mod compression;
pub(crate) mod describe;
pub(crate) mod draining;
pub mod server;
mod stream;
pub(crate) mod stream_body;
pub(crate) mod unary_body;
mod update;

/// The length of the prefix of each gRPC message: a flag for compression, and the length of the message.
pub(crate) const PREFIX_BYTES: usize = 5;

/// Maximum size of a health, reflection, Describe or inspection request, which holds only names or one key. Health and
/// reflection need no token.
pub(crate) const MAX_QUERY_BYTES: usize = 16 << 10;

/// Limits for the messages of a gRPC call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SizeLimits {
    /// The largest message.
    pub(crate) bytes: usize,
    /// The largest value, for calls whose message is one value and little else.
    pub(crate) value: Option<usize>,
}
