//! Load failures: a gRPC code, a message prefixed with the loader's name, and a classification for the circuit breaker.

use std::sync::Arc;

use groupcache_group::loader::{LoadError, SourceError, SourceStatus};

use crate::loaders::breaker::Verdict;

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
/// gRPC code of a temporary failure.
pub(crate) const UNAVAILABLE: i32 = 14;

/// Other client error codes: NOT_FOUND, ALREADY_EXISTS, PERMISSION_DENIED, ABORTED, UNAUTHENTICATED.
const OTHER_CLIENT_ERRORS: [i32; 5] = [5, 6, 7, 10, 16];

/// The reason why a load has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The error for the callers.
    pub error: LoadError,
    /// What the failure means for the source.
    pub verdict: Verdict,
    /// What the source said.
    pub status: SourceStatus,
}

impl Failure {
    /// Marks it as an answer about the key. That ends the key's old value, which a failure of the source does not.
    pub(crate) fn about_key(mut self) -> Self {
        self.status.is_about_key = true;
        self
    }

    /// Replaces the verdict.
    pub(crate) fn with_verdict(self, verdict: Verdict) -> Self {
        Failure { verdict, ..self }
    }

    /// Adds what the source said.
    #[must_use]
    pub fn with_status(self, status: SourceStatus) -> Self {
        Failure { status, ..self }
    }
}

impl From<LoadError> for Failure {
    fn from(error: LoadError) -> Self {
        let verdict = match error {
            LoadError::Overloaded { .. } => Verdict::Unknown,
            LoadError::Failed { code, .. } => verdict(code),
        };
        Failure { error, verdict, status: SourceStatus::default() }
    }
}

impl From<SourceError> for Failure {
    fn from(SourceError { error, status, .. }: SourceError) -> Self {
        Failure::from(error).with_status(status)
    }
}

impl From<Failure> for SourceError {
    fn from(Failure { error, status, .. }: Failure) -> Self {
        SourceError::new(error, status)
    }
}

/// Classifies a gRPC code. A client error shows that the source is available.
pub(crate) fn verdict(code: i32) -> Verdict {
    match code {
        INVALID_ARGUMENT | FAILED_PRECONDITION | OUT_OF_RANGE | UNIMPLEMENTED => Verdict::Rejected,
        code if OTHER_CLIENT_ERRORS.contains(&code) => Verdict::Rejected,
        _ => Verdict::Failed,
    }
}

/// Creates a failure of the loader `name`.
pub(crate) fn failure(name: &str, code: i32, reason: impl std::fmt::Display) -> Failure {
    LoadError::Failed { code, message: Arc::from(format!("loader {name}: {reason}")) }.into()
}
