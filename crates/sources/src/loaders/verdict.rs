//! The classification of a load's outcome, which is the same for HTTP, gRPC and SQL.
//!
//! Stale values, retries, ejection, the circuit breaker and the loader's health all follow from it: see the table in
//! `docs/reference/loaders.md`. A single response seldom shows how far a failure reaches, so the protocols report
//! [`Verdict::SourceFailed`], and the guard narrows that to a key or an address by the outcomes of other loads.

use tonic::Code;

/// What the outcome of a load means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A value, "not modified" or "not found".
    Answered,
    /// An answer about the key, for example that it is forbidden or has moved.
    KeyRefused,
    /// The key does not fit the loader's URL or query. That is the caller's mistake, and says nothing about the source.
    KeyInvalid,
    /// This key cannot be loaded, but others can.
    KeyFailed,
    /// One address has failed, and another one is left.
    AddressFailed(Cause),
    /// The source has failed.
    SourceFailed(Cause),
    /// This node has shed, withheld or canceled the load.
    Unknown,
}

/// Why a source fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The name does not resolve, or no connection can be opened.
    Unreachable,
    /// The connection broke, or the source or its proxy says that it is unavailable.
    Unavailable,
    /// No response arrived in time.
    Timeout,
    /// The source asks for fewer loads.
    Overloaded,
    /// The node's credentials are missing or rejected.
    Credentials,
    /// The responses are not those of a loader, or the node cannot use them.
    Protocol,
    /// The source reports an error of its own.
    Error,
    /// The source refuses every key.
    Refused,
}

impl Verdict {
    /// Classifies the gRPC code of an error.
    pub(crate) fn of_code(code: Code) -> Self {
        match code {
            Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::FailedPrecondition
            | Code::Aborted
            | Code::OutOfRange => Verdict::KeyRefused,
            Code::Unavailable => Verdict::SourceFailed(Cause::Unavailable),
            Code::DeadlineExceeded => Verdict::SourceFailed(Cause::Timeout),
            Code::ResourceExhausted => Verdict::SourceFailed(Cause::Overloaded),
            Code::Unauthenticated => Verdict::SourceFailed(Cause::Credentials),
            Code::Ok | Code::Unimplemented => Verdict::SourceFailed(Cause::Protocol),
            Code::Cancelled | Code::Unknown | Code::Internal | Code::DataLoss => {
                Verdict::SourceFailed(Cause::Error)
            }
        }
    }

    /// Why the address or the source has failed, if it has.
    pub(crate) fn cause(self) -> Option<Cause> {
        match self {
            Verdict::AddressFailed(cause) | Verdict::SourceFailed(cause) => Some(cause),
            _ => None,
        }
    }

    /// True if the key's cached value is dropped. After any other error it may be served stale.
    pub(crate) fn drops_cached_value(self) -> bool {
        matches!(self, Verdict::KeyRefused | Verdict::KeyInvalid)
    }

    /// True if a retry may succeed.
    pub(crate) fn is_transient(self) -> bool {
        matches!(self.cause(), Some(Cause::Unreachable | Cause::Unavailable | Cause::Timeout))
    }
}

impl Cause {
    /// The values of the metric label, in the order of the variants.
    pub const LABELS: &[&str] = &[
        "unreachable",
        "unavailable",
        "timeout",
        "overloaded",
        "credentials",
        "protocol",
        "error",
        "refused",
    ];

    /// The value of the metric label.
    #[must_use]
    pub fn label(self) -> &'static str {
        Self::LABELS[self as usize]
    }
}
