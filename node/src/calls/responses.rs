//! Converts results and errors to gRPC messages, gRPC statuses and HTTP status codes.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{Answer, GetError, GetFailure, Source};
use groupcache_cluster::caller::TokenError;
use groupcache_cluster::loader::LoadError;
use groupcache_key_value::results::FillError;
use groupcache_member::wire::millis;
use groupcache_proto::cache::{self, get_response, key_result};
use groupcache_proto::reason::{BUSY, DOMAIN, GROUP_FULL, Reason};
use groupcache_store::value::Outcome;
use http::StatusCode;
use prost::Message;
use tokio::time::Instant;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use crate::access::Denied;
use crate::calls::CallError;

/// The type of a [`cache::PartialDetail`] in a status.
const PARTIAL_TYPE: &str = "type.googleapis.com/groupcache.v1.PartialDetail";

/// The type of an `ErrorInfo` in a status.
const INFO_TYPE: &str = "type.googleapis.com/google.rpc.ErrorInfo";

/// Maximum length of a status message. It is sent twice in the headers, percent-encoded and in base64. Common clients
/// accept 8 KiB of headers, and abort the call or the connection above that.
const MAX_TEXT_BYTES: usize = 1 << 10;

/// Maximum size of the node list in a [`cache::PartialDetail`], which is also sent in the headers.
const MAX_NODES_BYTES: usize = 2 << 10;

/// Encoding overhead per node, in addition to its name and reason.
const FRAMING_BYTES: usize = 8;

/// How a failure is reported over gRPC and HTTP.
pub struct ErrorCodes {
    /// The gRPC code.
    pub code: Code,
    /// The HTTP status.
    pub status: StatusCode,
    /// The reason over gRPC. In lower case and with hyphens, it is the last part of the problem's type over HTTP.
    pub reason: &'static str,
    /// A short title.
    pub title: &'static str,
}

/// Maps an error to its gRPC and HTTP codes.
#[must_use]
pub fn error_codes(error: &CallError) -> ErrorCodes {
    let (code, status, reason, title) = match error {
        CallError::Key(_) => (Code::InvalidArgument, 400, Reason::BadKey, "Invalid key"),
        CallError::Invalid(_) => (Code::InvalidArgument, 400, Reason::BadRequest, "Invalid request"),
        CallError::Denied(Denied::NotAllowed { .. }) => {
            (Code::PermissionDenied, 403, Reason::NotAllowed, "The token does not allow this")
        }
        CallError::Denied(_) => {
            (Code::Unauthenticated, 401, Reason::Unauthenticated, "Missing or unknown token")
        }
        CallError::Protected(_) => {
            (Code::PermissionDenied, 403, Reason::NotAllowed, "The node is in protected mode")
        }
        CallError::FlushForbidden(_) => {
            (Code::PermissionDenied, 403, Reason::FlushForbidden, "Flush is forbidden")
        }
        CallError::UnknownGroup { .. } | CallError::PendingGroup(_) => {
            (Code::FailedPrecondition, 400, Reason::UnknownGroup, "There is no such group")
        }
        CallError::Partial(_) => (Code::Unavailable, 503, Reason::Partial, "Not every node acknowledged"),
        CallError::OutcomeUnknown(_) => {
            (Code::Unknown, 500, Reason::Partial, "The update may have been applied")
        }
        CallError::ValueTooLarge { .. } => {
            (Code::InvalidArgument, 413, Reason::ValueTooLarge, "The value is too large")
        }
        CallError::GroupFull => {
            return ErrorCodes {
                code: Code::ResourceExhausted,
                status: StatusCode::INSUFFICIENT_STORAGE,
                reason: GROUP_FULL,
                title: "The group is full",
            };
        }
        CallError::Busy => {
            return ErrorCodes {
                code: Code::ResourceExhausted,
                status: StatusCode::SERVICE_UNAVAILABLE,
                reason: BUSY,
                title: "The node is overloaded",
            };
        }
        CallError::Fill(FillError::Lapsed) => {
            (Code::FailedPrecondition, 409, Reason::TokenLapsed, "The fill token has expired")
        }
        CallError::Fill(_) => {
            (Code::InvalidArgument, 400, Reason::TokenForeign, "Not a fill token for this key")
        }
        CallError::LoadToken(TokenError::Expired) => {
            (Code::FailedPrecondition, 409, Reason::TokenLapsed, "The load token has expired")
        }
        CallError::LoadToken(TokenError::Foreign) => {
            (Code::InvalidArgument, 400, Reason::TokenForeign, "Not a load token for this key")
        }
        CallError::LoadToken(TokenError::IssuerUnreachable) => {
            (Code::Unavailable, 503, Reason::NotReady, "The load token's node is unreachable")
        }
        CallError::NeverStored(_) => (Code::Unimplemented, 501, Reason::CannotSet, "This key cannot be Set"),
        CallError::Unsupported(_) => {
            (Code::Unimplemented, 501, Reason::Unsupported, "The cluster does not support this")
        }
        CallError::Outdated(_) => {
            (Code::FailedPrecondition, 409, Reason::Outdated, "A newer version is known")
        }
        CallError::Condition => {
            (Code::FailedPrecondition, 412, Reason::Condition, "The condition does not hold")
        }
        CallError::Add(_) => {
            (Code::FailedPrecondition, 409, Reason::NotANumber, "The value cannot be incremented")
        }
        CallError::BudgetExhausted(_) => {
            (Code::ResourceExhausted, 503, Reason::NoRoom, "Memory budget exhausted")
        }
        CallError::Encoded(_) => {
            (Code::InvalidArgument, 415, Reason::Encoded, "Unsupported content encoding")
        }
        CallError::TooLarge => {
            (Code::ResourceExhausted, 413, Reason::TooLarge, "The response would be too large")
        }
        CallError::Get(error) => get_codes(error),
        CallError::Source(failed) => source_codes(failed),
        CallError::NotCached => (Code::Unavailable, 504, Reason::NotCached, "The key is not cached"),
    };
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    ErrorCodes { code, status, reason: reason.as_str(), title }
}

/// The gRPC code, HTTP status, reason and title for a Get that failed.
fn get_codes(error: &GetError) -> (Code, u16, Reason, &'static str) {
    match error {
        GetError::NotReady => (Code::Unavailable, 503, Reason::NotReady, "This node has no membership yet"),
        GetError::DeadlineExceeded => (Code::DeadlineExceeded, 504, Reason::Deadline, "Deadline exceeded"),
        GetError::Load(LoadError::Overloaded { .. }) => {
            (Code::ResourceExhausted, 503, Reason::Overloaded, "Too many loads")
        }
        GetError::Load(LoadError::Failed { code, .. }) => match Code::from(*code) {
            // The key is at fault, not the loader.
            code @ Code::InvalidArgument => (code, 400, Reason::LoaderFailed, "The loader rejected the key"),
            code => (code, 502, Reason::LoaderFailed, "The loader failed"),
        },
    }
}

/// Like [`get_codes`], with the HTTP status that is closest to what the source said. The reason stays `LOADER_FAILED`:
/// by it, clients of all releases tell the source's codes from the node's.
fn source_codes(GetFailure { error, status: said, .. }: &GetFailure) -> (Code, u16, Reason, &'static str) {
    let (code, usual, reason, title) = get_codes(error);
    let status = match (said.is_about_key, said.http_status, code) {
        (false, Some(429), _) if said.retry_after.is_some() => 429,
        (false, ..) if said.retry_after.is_some() => 503,
        (false, ..) => usual,
        // These are about the node's own request or credentials, and a caller would act on them in vain.
        (true, Some(304 | 401 | 405 | 407 | 421 | 426), _) => 502,
        (true, Some(status @ (204 | 300..=499)), _) => status,
        (true, None, Code::PermissionDenied) => 403,
        (true, None, Code::FailedPrecondition) => 400,
        (true, ..) => usual,
    };
    (code, status, reason, if said.is_about_key { "The source gave no value for the key" } else { title })
}

/// What the source said, for gRPC callers.
fn source_status(error: &CallError) -> Option<cache::SourceStatus> {
    error.source_status().map(|said| cache::SourceStatus {
        about_key: said.is_about_key,
        is_private: said.is_private,
        http_status: said.http_status.unwrap_or_default().into(),
        location: said.location.as_deref().unwrap_or_default().to_owned(),
    })
}

/// Retry delay after the budget was exhausted. Clients that are making progress have finished sending by then.
pub(crate) const EXHAUSTED_RETRY_AFTER: Duration = Duration::from_secs(1);

/// When a client should retry, if that is known.
#[must_use]
pub fn retry_after(error: &CallError) -> Option<Duration> {
    match error {
        CallError::Get(GetError::Load(LoadError::Overloaded { retry_after, .. })) => Some(*retry_after),
        CallError::Source(failed) => {
            failed.status.retry_after.or_else(|| retry_after(&failed.error.clone().into()))
        }
        CallError::BudgetExhausted(_) | CallError::Busy => Some(EXHAUSTED_RETRY_AFTER),
        _ => None,
    }
}

/// Converts an error to a gRPC status with machine-readable details.
#[must_use]
pub fn status(error: &CallError) -> Status {
    let codes = error_codes(error);
    if let CallError::Partial(failures) | CallError::OutcomeUnknown(failures) = error {
        return partial_status(&codes, error, failures);
    }
    let mut details = ErrorDetails::new();
    details.set_error_info(codes.reason, DOMAIN, source_status(error).unwrap_or_default().into_metadata());
    if let Some(after) = retry_after(error) {
        details.set_retry_info(Some(after));
    }
    Status::with_error_details(codes.code, truncate(&error.to_string(), MAX_TEXT_BYTES), details)
}

/// Truncates `text` to `max_bytes` bytes.
#[must_use]
pub fn truncate(text: &str, max_bytes: usize) -> String {
    const MORE: &str = "...";
    if text.len() <= max_bytes {
        return text.to_owned();
    }
    let Some(remaining) = max_bytes.checked_sub(MORE.len()) else { return String::new() };
    format!("{}{MORE}", &text[..text.floor_char_boundary(remaining)])
}

fn partial_detail(failures: &[groupcache_cluster::failure::NodeFailure]) -> cache::PartialDetail {
    // First the names of all nodes; their reasons share the rest of the space.
    let names: usize = failures.iter().map(|f| f.node.len() + FRAMING_BYTES).sum();
    let reason_bytes = MAX_NODES_BYTES.saturating_sub(names) / failures.len().max(1);
    let mut remaining = MAX_NODES_BYTES;
    let failures = failures
        .iter()
        .map(|f| cache::NodeFailure { node: f.node.clone(), reason: truncate(&f.reason, reason_bytes) })
        .take_while(|f| {
            let bytes = f.node.len() + f.reason.len() + FRAMING_BYTES;
            let fits = bytes <= remaining;
            remaining = remaining.saturating_sub(bytes);
            fits
        })
        .collect();
    cache::PartialDetail { failures }
}

fn partial_status(
    codes: &ErrorCodes,
    error: &CallError,
    failures: &[groupcache_cluster::failure::NodeFailure],
) -> Status {
    let nodes = partial_detail(failures).encode_to_vec();
    let info = tonic_types::pb::ErrorInfo {
        reason: codes.reason.into(),
        domain: DOMAIN.into(),
        ..Default::default()
    };
    let details = [(PARTIAL_TYPE, nodes), (INFO_TYPE, info.encode_to_vec())];
    let details = details.map(|(url, value)| prost_types::Any { type_url: url.to_owned(), value });
    let message = truncate(&error.to_string(), MAX_TEXT_BYTES);
    let rich =
        tonic_types::Status { code: codes.code.into(), message: message.clone(), details: details.into() };
    Status::with_details(codes.code, message, Bytes::from(rich.encode_to_vec()))
}

/// Converts an error to a per-key or per-call failure inside a response.
#[must_use]
pub fn failure(error: &CallError) -> cache::Failure {
    let codes = error_codes(error);
    cache::Failure {
        code: codes.code.into(),
        message: error.to_string(),
        reason: codes.reason.into(),
        source_status: source_status(error),
        retry_after_ms: retry_after(error).map(millis),
        partial: match error {
            CallError::Partial(failures) | CallError::OutcomeUnknown(failures) => {
                Some(partial_detail(failures))
            }
            _ => None,
        },
    }
}

/// Builds the response to a Get. Here and below, `now` must come from the groups' clock: entry timestamps refer to that
/// clock, which keeps running while the host is suspended.
#[must_use]
pub fn get_response(answer: &Answer, now: Instant) -> cache::GetResponse {
    let outcome = match &answer.entry.outcome {
        Outcome::Value(value) => get_response::Outcome::Value(value.clone()),
        Outcome::NotFound => get_response::Outcome::NotFound(cache::NotFound {}),
    };
    cache::GetResponse { outcome: Some(outcome), ..response_metadata(answer, now) }
}

/// The response without its outcome.
pub(crate) fn response_metadata(answer: &Answer, now: Instant) -> cache::GetResponse {
    let entry = &answer.entry;
    let source = match answer.source {
        Source::Main => cache::Source::Main,
        Source::Hot => cache::Source::Hot,
        Source::Peer => cache::Source::Peer,
        Source::Loader => cache::Source::Loader,
        Source::Stale => cache::Source::Stale,
    };
    cache::GetResponse {
        ttl_remaining_ms: entry.remaining(now).map(millis),
        age_ms: millis(now.saturating_duration_since(entry.loaded)),
        source: source.into(),
        source_version: entry.source_version,
        content_type: answer.metadata.content_type().map(str::to_owned).unwrap_or_default(),
        http_status: answer.metadata.http_status().unwrap_or_default().into(),
        needs_getter: answer.lacks_getter,
        is_private: !answer.is_hit && answer.metadata.is_private(),
        outcome: None,
    }
}

/// The result for one key of a GetMany.
#[must_use]
pub fn key_result(result: Result<Answer, CallError>, now: Instant) -> cache::KeyResult {
    let result = match result {
        Ok(answer) => key_result::Result::Response(get_response(&answer, now)),
        Err(error) => key_result::Result::Failure(failure(&error)),
    };
    cache::KeyResult { result: Some(result) }
}

#[cfg(test)]
mod tests;
