//! The errors of calls, with one variant per reaction of the caller.

use groupcache_proto::cache::{self, PartialDetail};
use groupcache_proto::reason::{DOMAIN, Reason};
use prost::Message;
use thiserror::Error;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use crate::target::AddressError;
use crate::tls::TlsError;

/// Why a client could not connect.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConnectError {
    /// An address is malformed.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// The TLS settings are invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// No node could be reached in time; with the last error.
    #[error("no cache node could be reached: {0}")]
    NoNode(String),
}

/// Why a Get returned neither a value nor "no such key".
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum GetError {
    /// No node answered, also not after the retry. Try again later.
    #[error("no cache node answered: {0}")]
    Unavailable(String),
    /// The deadline passed.
    #[error("the deadline passed before the key was answered")]
    DeadlineExceeded,
    /// Too many loads are running. Try again later.
    #[error("the cache is overloaded: {0}")]
    Overloaded(String),
    /// The cluster has no such group: correct the configuration or the name.
    #[error("{0}")]
    UnknownGroup(String),
    /// The key or the group's name is too long, or the values of several keys are too large for one answer: correct the
    /// call.
    #[error("{0}")]
    InvalidArgument(String),
    /// The nodes do not know the client's token, or it does not allow the call: correct the configuration.
    #[error("{0}")]
    NotAllowed(String),
    /// The loader failed, a newer version than that of a Set is known, or another error that only the message explains.
    #[error("{message} ({code:?})")]
    Failed {
        /// The gRPC status code.
        code: Code,
        /// The message of the node or the loader.
        message: String,
    },
}

/// Why a Remove, Set or Flush failed. Nodes that have removed the value do not get it back; repeat the call until it
/// succeeds, unless the message says that it never will.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RemoveError {
    /// Some nodes did not acknowledge, and may still serve the old value.
    #[error("not every node has removed the old value: {}", .0.iter().map(|node| format!("{}: {}", node.node, node.reason)).collect::<Vec<_>>().join("; "))]
    Partial(Vec<NodeFailure>),
    /// It failed for the same reasons as a Get.
    #[error(transparent)]
    Call(GetError),
}

/// A node that did not acknowledge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFailure {
    /// The node's name.
    pub node: String,
    /// The reason.
    pub reason: String,
}

/// Why an attempt failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// A node answered with an error.
    Status(Status),
    /// The connection broke, or could not be made.
    ConnectionLost(String),
    /// The same for the other calls on that connection. They do not count for the retry throttle, which would otherwise
    /// count one broken connection many times.
    LostWithOthers(String),
    /// The deadline passed.
    Deadline,
}

impl Failure {
    /// True if another node may succeed.
    pub(crate) fn is_unavailable(&self) -> bool {
        match self {
            Failure::Status(status) => status.code() == Code::Unavailable && !is_loader_failure(status),
            Failure::ConnectionLost(_) | Failure::LostWithOthers(_) => true,
            Failure::Deadline => false,
        }
    }
}

impl From<cache::Failure> for Failure {
    fn from(failure: cache::Failure) -> Self {
        let cache::Failure { code, message, reason } = failure;
        let details = ErrorDetails::with_error_info(reason, DOMAIN, []);
        Failure::Status(Status::with_error_details(Code::from_i32(code), message, details))
    }
}

impl From<Failure> for GetError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Status(status) => {
                let (code, message) = (status.code(), status.message().to_owned());
                // Failures that need different reactions may have the same code.
                match reason(&status) {
                    Some(Reason::LoaderFailed | Reason::Outdated) => GetError::Failed { code, message },
                    Some(Reason::TooLarge) => GetError::InvalidArgument(message),
                    _ => GetError::from_code(code, message),
                }
            }
            Failure::ConnectionLost(reason) | Failure::LostWithOthers(reason) => {
                GetError::Unavailable(reason)
            }
            Failure::Deadline => GetError::DeadlineExceeded,
        }
    }
}

impl GetError {
    fn from_code(code: Code, message: String) -> Self {
        match code {
            Code::Unavailable => GetError::Unavailable(message),
            Code::DeadlineExceeded => GetError::DeadlineExceeded,
            Code::ResourceExhausted => GetError::Overloaded(message),
            Code::FailedPrecondition => GetError::UnknownGroup(message),
            Code::InvalidArgument => GetError::InvalidArgument(message),
            Code::Unauthenticated | Code::PermissionDenied => GetError::NotAllowed(message),
            code => GetError::Failed { code, message },
        }
    }

    /// The variant as a word, for counters and JSON.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            GetError::Unavailable(_) => "unavailable",
            GetError::DeadlineExceeded => "deadline_exceeded",
            GetError::Overloaded(_) => "overloaded",
            GetError::UnknownGroup(_) => "unknown_group",
            GetError::InvalidArgument(_) => "invalid_argument",
            GetError::NotAllowed(_) => "not_allowed",
            GetError::Failed { .. } => "failed",
        }
    }
}

impl From<Failure> for RemoveError {
    fn from(failure: Failure) -> Self {
        if let Failure::Status(status) = &failure
            && let Some(nodes) = failed_nodes(status.details())
        {
            return RemoveError::Partial(nodes);
        }
        RemoveError::Call(failure.into())
    }
}

/// True if the failure came from the loader. Such a failure is not retried, whatever its code: other nodes would ask
/// the same loader.
pub(crate) fn is_loader_failure(status: &Status) -> bool {
    reason(status) == Some(Reason::LoaderFailed)
}

/// The reason in the error details, if a node has set them.
pub(crate) fn reason(status: &Status) -> Option<Reason> {
    let info = status.get_details_error_info()?;
    if info.domain == DOMAIN { Reason::parse(&info.reason) } else { None }
}

/// Reads the failed nodes from the details of a status: a `google.rpc.Status` with a [`PartialDetail`].
fn failed_nodes(details: &[u8]) -> Option<Vec<NodeFailure>> {
    let status = tonic_types::pb::Status::decode(details).ok()?;
    let detail = status.details.iter().find(|any| any.type_url.ends_with("/groupcache.v1.PartialDetail"))?;
    let detail = PartialDetail::decode(detail.value.as_slice()).ok()?;
    let failures = detail.failures.into_iter();
    Some(failures.map(|failure| NodeFailure { node: failure.node, reason: failure.reason }).collect())
}

/// The last error of the chain: "Connection refused" is more useful than "transport error".
pub(crate) fn root_cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests;
