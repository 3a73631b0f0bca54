//! Builds HTTP responses, including problem documents (RFC 9457) for errors.

use axum::response::Response;
use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderValue, StatusCode};

use crate::calls::CallError;
use crate::calls::responses::{error_codes, retry_after};

const PROBLEMS: &str = "https://groupcache.dev/problems/";

/// The response to a call that failed.
pub(crate) fn error_response(error: &CallError) -> Response {
    let codes = error_codes(error);
    let kind = codes.reason.as_str().to_lowercase().replace('_', "-");
    let mut response = problem(codes.status, &kind, codes.title, &error.to_string());
    if let Some(after) = retry_after(error) {
        // The header has whole seconds, and 0 would mean "immediately".
        let seconds = after.as_secs_f64().ceil().max(1.0);
        if let Ok(value) = HeaderValue::from_str(&format!("{seconds:.0}")) {
            response.headers_mut().insert(RETRY_AFTER, value);
        }
    }
    if codes.status == StatusCode::UNAUTHORIZED {
        // A response with status 401 must have this header (RFC 9110, 15.5.2).
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// The response if a key has no value.
pub(super) fn no_such_key<B: From<Bytes>>() -> http::Response<B> {
    problem(StatusCode::NOT_FOUND, "no-such-key", "No such key", "there is no such key")
}

/// A problem document.
pub(super) fn problem<B: From<Bytes>>(
    status: StatusCode,
    kind: &str,
    title: &str,
    detail: &str,
) -> http::Response<B> {
    let body = serde_json::json!({
        "type": format!("{PROBLEMS}{kind}"),
        "title": title,
        "status": status.as_u16(),
        "detail": detail,
    });
    let mut response = new_response(status, format!("{body}\n").into());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// A response without headers.
pub(super) fn new_response<B: From<Bytes>>(status: StatusCode, body: Bytes) -> http::Response<B> {
    let mut response = http::Response::new(B::from(body));
    *response.status_mut() = status;
    response
}
