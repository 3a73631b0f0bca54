//! Builds HTTP responses, including problem documents (RFC 9457) for errors.

use axum::response::Response;
use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, LOCATION, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue, StatusCode};
use serde_json::{Value, json};

use crate::calls::CallError;
use crate::calls::responses::{error_codes, retry_after};

const PROBLEMS: &str = "https://groupcache.dev/problems/";

/// The status that an HTTP source answered. Only responses that come from the source have it.
const SOURCE_STATUS: HeaderName = HeaderName::from_static("groupcache-source-status");

/// The response to a call that failed.
pub(crate) fn error_response(error: &CallError) -> Response {
    error_response_in_memory(error).map(Into::into)
}

/// The same with a body that can be copied.
pub(crate) fn error_response_in_memory(error: &CallError) -> http::Response<Bytes> {
    let codes = error_codes(error);
    let kind = codes.reason.to_lowercase().replace('_', "-");
    let mut document = document(codes.status, &kind, codes.title, &error.to_string());
    let (source_status, location) =
        error.source_status().map_or((None, None), |said| (said.http_status, said.location.as_deref()));
    if let Some(location) = location {
        document["location"] = json!(location);
    }
    let mut response = problem_response(codes.status, &document);
    response.headers_mut().extend(source_status.map(|status| (SOURCE_STATUS, status.into())));
    // A client would resolve a relative location against this port, and open other schemes in other programs.
    let absolute =
        location.filter(|location| location.starts_with("http://") || location.starts_with("https://"));
    if let Some(Ok(location)) = absolute.filter(|_| codes.status.is_redirection()).map(HeaderValue::from_str)
    {
        response.headers_mut().insert(LOCATION, location);
    }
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

/// The response if a key is not cached, and only a caller's getter could load it.
pub(super) fn no_getter() -> http::Response<Bytes> {
    let detail = "the key is not cached, and the group has loader: Caller, so only the getters of \
        applications load its keys; to load it over HTTP, send the header groupcache-load-ms";
    problem(StatusCode::NOT_FOUND, "no-such-key", "No such key", detail)
}

/// The response if the source says that a key has no value any more.
pub(super) fn gone() -> http::Response<Bytes> {
    let mut response =
        problem(StatusCode::GONE, "no-such-key", "No such key", "the source says that the key is gone");
    response.headers_mut().insert(SOURCE_STATUS, StatusCode::GONE.as_u16().into());
    response
}

/// A response with a problem document.
pub(super) fn problem<B: From<Bytes>>(
    status: StatusCode,
    kind: &str,
    title: &str,
    detail: &str,
) -> http::Response<B> {
    problem_response(status, &document(status, kind, title, detail))
}

fn document(status: StatusCode, kind: &str, title: &str, detail: &str) -> Value {
    json!({
        "type": format!("{PROBLEMS}{kind}"),
        "title": title,
        "status": status.as_u16(),
        "detail": detail,
    })
}

fn problem_response<B: From<Bytes>>(status: StatusCode, document: &Value) -> http::Response<B> {
    let body = if status == StatusCode::NO_CONTENT { Bytes::new() } else { format!("{document}\n").into() };
    let mut response = new_response(status, body);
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
