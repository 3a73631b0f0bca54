//! Load failures: a gRPC code, a message prefixed with the loader's name, and a verdict.

use std::sync::Arc;

use groupcache_cluster::loader::{LoadError, SourceError, SourceStatus};
use tonic::Code;

use crate::loaders::verdict::{Cause, Verdict};

/// gRPC code of an unspecified failure.
pub const UNKNOWN: i32 = 2;
/// gRPC code of a request that is always invalid.
pub(crate) const INVALID_ARGUMENT: i32 = 3;
/// gRPC code of an expired deadline.
pub(crate) const DEADLINE_EXCEEDED: i32 = 4;
/// gRPC code of something that does not exist.
pub(crate) const NOT_FOUND: i32 = 5;
/// gRPC code of a request that is not allowed.
pub(crate) const PERMISSION_DENIED: i32 = 7;
/// gRPC code of an exceeded quota.
pub(crate) const RESOURCE_EXHAUSTED: i32 = 8;
/// gRPC code of a request that is valid, but cannot be served before something else has changed.
pub(crate) const FAILED_PRECONDITION: i32 = 9;
/// gRPC code of a message over the size limit.
pub(crate) const OUT_OF_RANGE: i32 = 11;
/// gRPC code of an unknown method.
pub(crate) const UNIMPLEMENTED: i32 = 12;
/// gRPC code of a protocol violation.
pub(crate) const INTERNAL: i32 = 13;
/// gRPC code of a temporary failure.
pub(crate) const UNAVAILABLE: i32 = 14;

/// The reason why a load has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The error for the callers.
    pub error: LoadError,
    /// What the failure means.
    pub verdict: Verdict,
    /// What the source said. Whether that is about the key follows from the verdict.
    pub status: SourceStatus,
}

impl Failure {
    /// The gRPC code, unless this node has shed the load.
    pub(crate) fn code(&self) -> Option<i32> {
        match self.error {
            LoadError::Failed { code, .. } => Some(code),
            LoadError::Overloaded { .. } => None,
        }
    }

    /// Makes it a failure of the source.
    pub(crate) fn caused_by(self, cause: Cause) -> Self {
        self.with_verdict(Verdict::SourceFailed(cause))
    }

    /// Replaces the verdict.
    pub(crate) fn with_verdict(self, verdict: Verdict) -> Self {
        Failure { verdict, ..self }
    }
}

impl From<LoadError> for Failure {
    fn from(error: LoadError) -> Self {
        let verdict = match error {
            LoadError::Overloaded { .. } => Verdict::Unknown,
            LoadError::Failed { code, .. } => Verdict::of_code(Code::from_i32(code)),
        };
        Failure { error, verdict, status: SourceStatus::default() }
    }
}

impl From<SourceError> for Failure {
    fn from(SourceError { error, status, .. }: SourceError) -> Self {
        let failure = Failure { status, ..Failure::from(error) };
        if failure.status.is_about_key { failure.with_verdict(Verdict::KeyRefused) } else { failure }
    }
}

impl From<Failure> for SourceError {
    fn from(Failure { error, verdict, mut status }: Failure) -> Self {
        status.is_about_key = verdict.drops_cached_value();
        SourceError::new(error, status)
    }
}

/// Creates a failure of the loader `name`, with the verdict of its code.
pub(crate) fn failure(name: &str, code: i32, reason: impl std::fmt::Display) -> Failure {
    LoadError::Failed { code, message: Arc::from(format!("loader {name}: {reason}")) }.into()
}

/// The loader does not accept the node's credentials. The code is not UNAUTHENTICATED, because callers would take that
/// for a rejection of their own.
pub(crate) fn rejected_credentials(name: &str, reason: impl std::fmt::Display) -> Failure {
    failure(name, UNAVAILABLE, format!("it rejects the node's credentials: {reason}"))
        .caused_by(Cause::Credentials)
}
