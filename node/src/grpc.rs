//! The gRPC interface for applications: `groupcache.v1`.
//!
//! * [`server`]: the service. `stream` answers many calls on one stream, `update` atomic operations.
//! * `session`: the stream of client libraries. `batch`: its older form. `framing`: its messages as bytes.
//!   `lending`: its lease and loans.
//! * `load_tokens`: loads by callers that have no session.
//! * `request_body`: the memory for requests while they arrive. `compression`: gzip.
//! * `describe`: the one call of the cluster port that applications may make. `draining`: ends health watches.

mod batch;
mod compression;
pub(crate) mod describe;
pub(crate) mod draining;
mod framing;
mod lending;
pub(crate) mod load_tokens;
pub(crate) mod request_body;
pub mod server;
pub(crate) mod session;
mod stream;
mod update;

/// The paths of the streaming calls.
pub(crate) const STREAM: &str = "/groupcache.v1.CacheService/Stream";
pub(crate) const BATCH: &str = "/groupcache.v1.CacheService/Batch";
pub(crate) const SESSION: &str = "/groupcache.v1.SessionService/Session";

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
