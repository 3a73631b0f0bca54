//! Classifies the errors of gRPC calls: statuses, requests for a pause, and responses that are not gRPC.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use groupcache_process::causes::causes;
use http::{HeaderMap, HeaderValue, StatusCode};
use percent_encoding::percent_decode;
use prost::Message;
use tonic::{Code, Status};
use tonic_types::RpcStatusExt;

use crate::loaders::credentials::redact_secrets;
use crate::loaders::failure::{
    Failure, INTERNAL, OUT_OF_RANGE, UNAVAILABLE, UNIMPLEMENTED, UNKNOWN, failure, rejected_credentials,
};
use crate::loaders::grpc::unary::{CallError, STATUS};
use crate::loaders::pause;
use crate::loaders::verdict::{Cause, Verdict};

/// Maximum length of the text that is quoted from a failure.
const MAX_QUOTE_CHARS: usize = 256;

/// What a status says about the next call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pushback {
    Absent,
    Wait(Duration),
    DoNotRetry,
}

/// The failure of a call to the loader `name`, which had the headers `sent`.
pub(super) fn of_call(name: &str, error: CallError, sent: &HeaderMap) -> Failure {
    match error {
        CallError::Status(trailers) => of_trailers(name, &trailers, sent),
        CallError::NotGrpc(status, ref headers) => {
            let mut failure = of_http_status(name, status, &error);
            failure.status.retry_after = pause::requested(status, headers);
            failure
        }
        CallError::Transport(error) => {
            let reason = causes(&error);
            // tonic has gRPC's mapping of RST_STREAM codes. None of them is an answer about the key.
            let code = Status::from_error(error.into()).code();
            failure(name, code.into(), reason).caused_by(Cause::Error)
        }
        CallError::Truncated => failure(name, UNKNOWN, error).caused_by(Cause::Unavailable),
        CallError::Malformed(_) | CallError::Encoding(_) => {
            failure(name, INTERNAL, error).caused_by(Cause::Protocol)
        }
        CallError::Corrupt(_) => failure(name, INTERNAL, error).with_verdict(Verdict::KeyFailed),
        CallError::TooLarge(_) | CallError::TooLargeDecompressed => {
            failure(name, OUT_OF_RANGE, error).with_verdict(Verdict::KeyFailed)
        }
    }
}

/// The failure for the status of a call, or of one key in a batch.
pub(super) fn of_status(name: &str, code: Code, message: String, sent: &HeaderMap) -> Failure {
    let quote: String = redact_secrets(message, sent).chars().take(MAX_QUOTE_CHARS).collect();
    let reason = if quote.is_empty() { format!("it answered {code:?}") } else { quote };
    match code {
        Code::Unauthenticated => rejected_credentials(name, reason),
        Code::Unimplemented => failure(
            name,
            UNIMPLEMENTED,
            format!("it does not serve groupcache.loader.v1.LoaderService: {reason}"),
        ),
        // Callers would take it for a result.
        Code::Ok => failure(name, UNKNOWN, reason),
        _ => failure(name, code.into(), reason),
    }
}

/// Not tonic's `Status::from_header_map`, which panics on invalid details, and loses the code of a status whose message
/// is not UTF-8.
fn of_trailers(name: &str, trailers: &HeaderMap, sent: &HeaderMap) -> Failure {
    let code = trailers.get(STATUS).map_or(Code::Unknown, |code| Code::from_bytes(code.as_bytes()));
    let message = trailers.get("grpc-message").map(HeaderValue::as_bytes).unwrap_or_default();
    let mut failure = of_status(name, code, percent_decode(message).decode_utf8_lossy().into_owned(), sent);
    match (code, pushback(trailers)) {
        (Code::Unavailable | Code::ResourceExhausted, Pushback::Wait(wait)) => {
            failure.status.retry_after = pause::limited(wait);
            failure
        }
        (_, Pushback::DoNotRetry) if failure.verdict.is_transient() => failure.caused_by(Cause::Overloaded),
        _ => failure,
    }
}

/// Reads `grpc-retry-pushback-ms` (gRFC A6), or else a `google.rpc.RetryInfo`.
fn pushback(trailers: &HeaderMap) -> Pushback {
    let Some(millis) = trailers.get("grpc-retry-pushback-ms") else {
        return retry_delay(trailers).map_or(Pushback::Absent, Pushback::Wait);
    };
    let millis = millis.to_str().ok().and_then(|millis| millis.parse().ok());
    millis.map(Duration::from_millis).map_or(Pushback::DoNotRetry, Pushback::Wait)
}

fn retry_delay(trailers: &HeaderMap) -> Option<Duration> {
    let details = trailers.get("grpc-status-details-bin")?.to_str().ok()?;
    let details = STANDARD_NO_PAD.decode(details.trim_end_matches('=')).ok()?;
    tonic_types::Status::decode(&*details).ok()?.get_details_retry_info()?.retry_delay
}

/// Follows gRPC's `http-grpc-status-mapping.md`. A proxy does not see the key, so no status is an answer about it.
fn of_http_status(name: &str, status: StatusCode, reason: &CallError) -> Failure {
    match status.as_u16() {
        400 => failure(name, INTERNAL, reason).caused_by(Cause::Protocol),
        401 | 403 => rejected_credentials(name, reason),
        404 => failure(name, UNIMPLEMENTED, reason),
        429 => failure(name, UNAVAILABLE, reason).caused_by(Cause::Overloaded),
        502..=504 => failure(name, UNAVAILABLE, reason),
        413 | 500.. => failure(name, UNKNOWN, reason),
        _ => failure(name, UNKNOWN, reason).caused_by(Cause::Protocol),
    }
}
