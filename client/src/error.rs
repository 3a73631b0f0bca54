//! Error types. Each variant calls for a different reaction from the caller.

use std::time::Duration;

use groupcache_proto::cache::{self, PartialDetail, SourceStatus};
use groupcache_proto::reason::{BUSY, DOMAIN, GROUP_FULL, Reason};
use prost::Message;
use thiserror::Error;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use crate::target::AddressError;
use crate::tls::TlsError;

/// An error connecting to a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConnectError {
    /// An address is malformed.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// The TLS settings are invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// No node could be reached before the deadline, or `GROUPCACHE_TOKEN` is invalid. Contains the cause.
    #[error("no cache node could be reached: {0}")]
    NoNode(String),
}

/// An error reading a key. A key that does not exist is not an error.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum GetError {
    /// No node was available, even after the retry. Try again later.
    #[error("cache unavailable: {0}")]
    Unavailable(String),
    /// The call timed out.
    #[error("deadline exceeded")]
    DeadlineExceeded,
    /// A node is short of CPU or memory, or too many loads are in progress. Back off and try again.
    #[error("the cache is overloaded: {0}")]
    Overloaded(String),
    /// The cluster has no group with this name. Check the name and the cluster's configuration.
    #[error("{0}")]
    UnknownGroup(String),
    /// The key or group name is too long, or the requested values do not fit in one response. Retrying will not help.
    #[error("{0}")]
    InvalidArgument(String),
    /// The token is missing or unknown, or does not permit this call.
    #[error("{0}")]
    NotAllowed(String),
    /// Any other error, such as a loader failure or a Set with an outdated source version. See the message for details.
    #[error("{message} ({code:?})")]
    Failed {
        /// The gRPC status code.
        code: Code,
        /// The error message from the node or the loader.
        message: String,
    },
}

/// A [`GetError`] with what the source said. Errors from the source are [`GetError::Failed`], so its "forbidden" is
/// never [`GetError::NotAllowed`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{error}")]
#[non_exhaustive]
pub struct LookupError {
    /// Why the key could not be read.
    pub error: GetError,
    /// True if the source works, and this is its answer about the key, such as 403 or a redirect. Retrying will not
    /// help.
    pub is_about_key: bool,
    /// True if the error comes from the loader or a getter, and not from the cache.
    pub is_loader_failure: bool,
    /// The status of an HTTP source.
    pub http_status: Option<u16>,
    /// The `Location` of a redirect, as an absolute URL.
    pub location: Option<Box<str>>,
    /// How long the source or the node has asked callers to wait.
    pub retry_after: Option<Duration>,
    /// True if the source meant its answer about the key for one caller.
    pub is_private: bool,
}

impl From<GetError> for LookupError {
    fn from(error: GetError) -> Self {
        LookupError {
            error,
            is_about_key: false,
            is_loader_failure: false,
            http_status: None,
            location: None,
            retry_after: None,
            is_private: false,
        }
    }
}

impl From<LookupError> for GetError {
    fn from(failed: LookupError) -> Self {
        failed.error
    }
}

impl From<Failure> for LookupError {
    fn from(failure: Failure) -> Self {
        let SourceStatus { about_key, http_status, location, is_private } = failure.source_status();
        LookupError {
            is_about_key: about_key,
            is_private,
            is_loader_failure: failure.reason() == Some(Reason::LoaderFailed),
            http_status: u16::try_from(http_status).ok().filter(|status| *status != 0),
            location: Some(location.into_boxed_str()).filter(|location| !location.is_empty()),
            retry_after: match &failure {
                Failure::Status(status) => status.get_details_retry_info().and_then(|info| info.retry_delay),
                _ => None,
            },
            error: failure.into(),
        }
    }
}

/// An error from a Remove, Set or Flush.
///
/// A failed invalidation is not rolled back: some nodes may have dropped the old value while others still serve it.
/// The client [repeats it](crate::config::Builder::repeat_failed_removals), unless the failure is permanent. A write
/// that has failed may have been applied, at most once, but it cannot undo a write that is called afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RemoveError {
    /// The listed nodes did not acknowledge the invalidation and may still serve the old value.
    #[error("not every node has removed the old value: {}", .0.iter().map(|node| format!("{}: {}", node.node, node.reason)).collect::<Vec<_>>().join("; "))]
    Partial(Vec<NodeFailure>),
    /// The call failed for a reason that also applies to a Get.
    #[error(transparent)]
    Call(GetError),
}

/// How the message of a write that may have been applied begins.
pub(crate) const OUTCOME_UNKNOWN: &str = "outcome unknown: the write may have been applied";

impl RemoveError {
    /// True if the write may have been applied, entirely or in part.
    #[must_use]
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            RemoveError::Partial(_) | RemoveError::Call(GetError::DeadlineExceeded) => true,
            RemoveError::Call(error) => error.to_string().contains(OUTCOME_UNKNOWN),
        }
    }

    /// True if a Set changed nothing, because the group is full and has `eviction: Forbidden`.
    #[must_use]
    pub fn is_group_full(&self) -> bool {
        matches!(self, RemoveError::Call(GetError::Failed { code: Code::ResourceExhausted, .. }))
    }
}

/// A node that did not acknowledge an invalidation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFailure {
    /// The node's name.
    pub node: String,
    /// Why the node did not acknowledge.
    pub reason: String,
}

/// Why an attempt failed.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// The node returned an error.
    Status(Status),
    /// The connection was lost or could not be established.
    ConnectionLost(String),
    /// The stream of a read has ended. Its connection is replaced without a report from the call.
    StreamLost(String),
    /// The connection ended before the node could start the call, as when a node shuts down gracefully.
    NotStarted(String),
    /// The client did not send the read, because its node sheds load.
    Throttled,
    /// The deadline passed.
    Deadline,
}

/// The effect of an attempt of a write that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// It was not applied, and never will be.
    None,
    /// It may have been applied. It has ended, so it cannot undo a later write.
    Unknown,
    /// It may have been applied, or may still be on its way.
    MayFollow,
}

impl Failure {
    /// For a response that does not answer its call.
    pub(crate) fn missing_result() -> Self {
        Failure::Status(Status::internal("the response lacks a result"))
    }

    /// What the source said; empty if the failure does not come from there.
    pub(crate) fn source_status(&self) -> SourceStatus {
        let Failure::Status(status) = self else { return SourceStatus::default() };
        let info = status.get_details_error_info().filter(|info| info.domain == DOMAIN);
        info.map(|info| SourceStatus::from_metadata(info.metadata)).unwrap_or_default()
    }

    /// The reason that a node has given.
    pub(crate) fn reason(&self) -> Option<Reason> {
        if let Failure::Status(status) = self { reason(status) } else { None }
    }

    /// True if another node may succeed.
    pub(crate) fn is_unavailable(&self) -> bool {
        match self {
            Failure::Status(status) => status.code() == Code::Unavailable && !is_loader_failure(status),
            Failure::ConnectionLost(_) | Failure::StreamLost(_) | Failure::NotStarted(_) => true,
            Failure::Throttled | Failure::Deadline => false,
        }
    }

    /// True if a node that is short of CPU has shed the call.
    pub(crate) fn is_busy(&self) -> bool {
        matches!(self, Failure::Status(status) if status.code() == Code::ResourceExhausted && has_reason(status, BUSY))
    }

    /// What has become of a write whose attempt ended this way.
    pub(crate) fn effect(&self) -> Effect {
        let status = match self {
            Failure::Status(status) => status,
            Failure::NotStarted(_) | Failure::Throttled => return Effect::None,
            Failure::ConnectionLost(_) | Failure::StreamLost(_) | Failure::Deadline => {
                return Effect::MayFollow;
            }
        };
        match (reason(status), status.code()) {
            (Some(Reason::Partial | Reason::Deadline), _) => Effect::Unknown,
            (Some(_), _) | (None, Code::Unimplemented) => Effect::None,
            (None, _) if is_group_full(status) || self.is_busy() => Effect::None,
            // A status without a reason comes from a proxy, which may have forwarded the call.
            (
                None,
                Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Internal | Code::Unknown,
            ) => Effect::MayFollow,
            (None, _) => Effect::Unknown,
        }
    }
}

impl From<cache::Failure> for Failure {
    fn from(failure: cache::Failure) -> Self {
        let cache::Failure { code, message, reason, source_status, retry_after_ms, partial, .. } = failure;
        let metadata = source_status.unwrap_or_default().into_metadata();
        let mut details = ErrorDetails::with_error_info(reason, DOMAIN, metadata);
        if let Some(millis) = retry_after_ms {
            details.set_retry_info(Some(Duration::from_millis(millis)));
        }
        let status = Status::with_error_details(Code::from_i32(code), message, details);
        match partial {
            Some(partial) => Failure::Status(with_failed_nodes(&status, &partial)),
            None => Failure::Status(status),
        }
    }
}

/// Adds the failed nodes to the details of a status, as a unary call has them.
fn with_failed_nodes(status: &Status, partial: &PartialDetail) -> Status {
    let mut details = tonic_types::pb::Status::decode(status.details()).unwrap_or_default();
    details.details.push(prost_types::Any {
        type_url: "type.googleapis.com/groupcache.v1.PartialDetail".to_owned(),
        value: partial.encode_to_vec(),
    });
    Status::with_details(status.code(), status.message(), details.encode_to_vec().into())
}

impl From<Failure> for GetError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Status(status) => {
                let code = status.code();
                let message = status.message().to_owned();
                // Failures that need different reactions may have the same code.
                match reason(&status) {
                    Some(Reason::LoaderFailed | Reason::Outdated) => GetError::Failed { code, message },
                    Some(Reason::TooLarge) => GetError::InvalidArgument(message),
                    None if is_group_full(&status) => GetError::Failed { code, message },
                    _ => GetError::from_code(code, message),
                }
            }
            Failure::ConnectionLost(reason) | Failure::StreamLost(reason) | Failure::NotStarted(reason) => {
                GetError::Unavailable(reason)
            }
            Failure::Throttled => {
                GetError::Overloaded("the node is busy, so the client did not send this read".to_owned())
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

    /// Puts `context` in front of the message, if there is one.
    pub(crate) fn with_context(mut self, context: &str) -> Self {
        match &mut self {
            GetError::Unavailable(message)
            | GetError::Overloaded(message)
            | GetError::UnknownGroup(message)
            | GetError::InvalidArgument(message)
            | GetError::NotAllowed(message)
            | GetError::Failed { message, .. } => *message = format!("{context}: {message}"),
            GetError::DeadlineExceeded => {}
        }
        self
    }

    /// Returns a snake_case name for the variant, such as `"overloaded"`, for use in metric labels and JSON.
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

/// True if the failure came from the loader. Loader failures are never retried, because other nodes would call the same
/// loader.
pub(crate) fn is_loader_failure(status: &Status) -> bool {
    reason(status) == Some(Reason::LoaderFailed)
}

/// True if a group that forbids eviction had no room for a write.
pub(crate) fn is_group_full(status: &Status) -> bool {
    has_reason(status, GROUP_FULL)
}

/// True if a node has rejected a write for good. An unknown token may be about to arrive, and a status without a reason
/// comes from a proxy.
pub(crate) fn is_rejection(status: &Status) -> bool {
    match status.code() {
        Code::InvalidArgument | Code::FailedPrecondition | Code::PermissionDenied | Code::Unimplemented => {
            status
                .get_details_error_info()
                .is_some_and(|info| info.domain == DOMAIN && !info.reason.is_empty())
        }
        Code::OutOfRange => true,
        _ => is_group_full(status),
    }
}

fn has_reason(status: &Status, reason: &str) -> bool {
    status.get_details_error_info().is_some_and(|info| info.domain == DOMAIN && info.reason == reason)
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

/// True if this transport error proves that the node has not started the call, and never will.
pub(crate) fn is_not_started(error: &(dyn std::error::Error + 'static)) -> bool {
    for cause in std::iter::successors(Some(error), |error| error.source()) {
        if cause.is::<tonic::ConnectError>() {
            return true;
        }
        if cause.downcast_ref::<hyper::Error>().is_some_and(|hyper| hyper.is_canceled() || hyper.is_closed())
        {
            return true;
        }
        if let Some(h2) = cause.downcast_ref::<h2::Error>() {
            // A GOAWAY names the last stream that the node processes, and fails only later ones (RFC 9113, 6.8).
            return h2.is_remote() && (h2.is_go_away() || h2.reason() == Some(h2::Reason::REFUSED_STREAM));
        }
    }
    false
}

/// True if a stream has ended with its connection, and was not reset on its own.
pub(crate) fn is_connection_failure(status: &Status) -> bool {
    std::iter::successors(std::error::Error::source(status), |error| error.source()).any(|cause| {
        cause.is::<std::io::Error>()
            || cause.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_timeout)
            || cause.downcast_ref::<h2::Error>().is_some_and(|h2| !h2.is_reset())
    })
}

/// Returns the innermost error: "Connection refused" is more useful than "transport error".
pub(crate) fn root_cause(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests;
