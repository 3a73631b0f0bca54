//! The HTTP API, for people and curl.
//!
//! `GET|HEAD|PUT|DELETE|POST /v1/groups/{group}/keys/{key}`, and `DELETE /v1/groups/{group}/keys` for all of a group.

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bytes::{BufMut, Bytes, BytesMut};
use groupcache_group::group::{Answer, Source};
use groupcache_group::value::Outcome;
use groupcache_member::ports::connection::Connection;
use groupcache_member::ports::deadlines;
use groupcache_member::ports::deadlines::is_grpc;
use groupcache_member::ports::outgoing::{AttachedPermits, SendPermit};
use http::header::{AGE, ALLOW, CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode};
use tokio::time::Instant;

use crate::calls::responses::truncate;
use crate::calls::{CallError, Calls};
use crate::http::conditions::put_tag;
use crate::http::problem::{error_response, new_response, no_such_key, problem};
use crate::http::request::{KeyRequest, What, parse};

mod change;
mod conditions;
pub(crate) mod problem;
pub mod request;
pub(crate) mod value;

/// Longest part of a path that a message repeats.
const MAX_SHOWN_BYTES: usize = 256;

/// The route of this API.
pub const ROUTE: &str = "/v1/groups/{*rest}";

/// The methods for a key.
const KEY_METHODS: &str = "GET, HEAD, PUT, DELETE, POST";

/// The methods for a whole group.
const GROUP_METHODS: &str = "DELETE";

/// Enough memory for the headers that are formatted for most responses.
const HEADER_BYTES: usize = 64;

/// The most digits of a number with 64 bits.
const MAX_DIGITS: usize = 20;

/// How the cache got the value (RFC 9211). A negative ttl is the time since a stale value expired.
const CACHE_STATUS: HeaderName = HeaderName::from_static("cache-status");

/// Answers one request of this API.
pub async fn serve(State(calls): State<Calls>, mut request: Request<Body>) -> Response {
    let method = request.method().clone();
    let hit = request.extensions_mut().remove();
    let caller_calls = calls.of(request.extensions().get().copied());
    let response = match (&method, parse(&request)) {
        (&Method::GET | &Method::HEAD, Ok(KeyRequest { group, what: What::Key(key), deadline })) => {
            let unsent = Connection::of(request.extensions()).unsent;
            match caller_calls.get_with_hit(hit, &group, key, deadline, &unsent).await {
                Ok((answer, permit)) => key_response(&answer, calls.now(), request.headers(), permit),
                Err(error) => error_response(&error),
            }
        }
        (
            &Method::PUT | &Method::DELETE | &Method::POST,
            Ok(KeyRequest { group, what: What::Key(key), deadline }),
        ) => {
            let changed = Box::pin(change::serve(&calls, &group, key, deadline, request)).await;
            changed.unwrap_or_else(|error| error_response(&error))
        }
        (&Method::DELETE, Ok(KeyRequest { group, what: What::All, deadline })) => {
            let flushed = caller_calls.flush(&group, deadline).await;
            flushed.map_or_else(|error| error_response(&error), |()| change::no_content())
        }
        (&Method::GET | &Method::HEAD | &Method::PUT | &Method::DELETE | &Method::POST, Err(error)) => {
            error_response(&error)
        }
        (_, Ok(KeyRequest { what: What::All, .. })) => method_not_allowed(&method, GROUP_METHODS),
        _ => method_not_allowed(&method, KEY_METHODS),
    };
    if method == Method::HEAD { head_response(response) } else { response }
}

/// Answers a request for an unknown path: with a gRPC status if it is a gRPC call, otherwise with a problem document.
pub async fn unknown_path(request: Request<Body>) -> Response {
    if is_grpc(request.headers()) {
        let path = truncate(request.uri().path(), MAX_SHOWN_BYTES);
        return tonic::Status::unimplemented(format!(
            "there is no method {path}; the reflection service lists all methods"
        ))
        .into_http();
    }
    let detail = format!("this port serves gRPC, and {KEY_METHODS} on /v1/groups/{{group}}/keys/{{key}}");
    problem(StatusCode::NOT_FOUND, "path", "There is no such path", &detail)
}

/// Refuses a request. Its body is still read, because many clients read no response before they have sent everything.
pub(crate) async fn refuse(request: Request<Body>, error: &CallError) -> Response {
    let (head, mut body) = request.into_parts();
    value::drain(&head, &mut body, deadlines::deadline(None)).await;
    let response = error_response(error);
    if head.method == Method::HEAD { head_response(response) } else { response }
}

fn method_not_allowed(method: &Method, allowed: &'static str) -> Response {
    let detail = format!("{method} is not allowed here; use one of {allowed}");
    let mut response =
        problem(StatusCode::METHOD_NOT_ALLOWED, "method", "This method is not served", &detail);
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}

/// The response to a GET: the value, or 404 if there is no such key.
pub(crate) fn key_response<B: From<Bytes>>(
    answer: &Answer,
    now: Instant,
    headers: &HeaderMap,
    permit: Option<SendPermit>,
) -> http::Response<B> {
    let Outcome::Value(value) = &answer.entry.outcome else {
        return no_such_key();
    };
    let age = now.saturating_duration_since(answer.entry.loaded).as_secs();
    // One allocation for all headers: a hit does little else than this.
    let mut text = BytesMut::with_capacity(HEADER_BYTES);
    let mut header = |put: &dyn Fn(&mut BytesMut)| {
        put(&mut text);
        HeaderValue::from_maybe_shared(text.split().freeze()).ok()
    };
    let tag = header(&|text| put_tag(text, value));
    let condition = headers.get(IF_NONE_MATCH).and_then(|value| value.to_str().ok());
    let is_unchanged = condition
        .zip(tag.as_ref())
        .is_some_and(|(condition, tag)| conditions::names(condition, tag.as_bytes()));
    let headers = [
        (ETAG, tag),
        (AGE, header(&|text| put_number(text, age))),
        // Removes reach only this cache, so no cache in between may answer on its own.
        (CACHE_CONTROL, Some(HeaderValue::from_static("no-cache"))),
        (CACHE_STATUS, header(&|text| put_cache_status(text, answer, now))),
    ];
    if is_unchanged {
        return new_response(StatusCode::NOT_MODIFIED, Bytes::new(), headers);
    }
    let mut response = new_response(StatusCode::OK, value.clone(), headers);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    AttachedPermits::attach(response.extensions_mut(), permit);
    response
}

// The texts of headers are written by hand: `format!` took longer than finding the value.

fn put_number(text: &mut BytesMut, number: u64) {
    let (mut digits, mut rest, mut first) = ([b'0'; MAX_DIGITS], number, MAX_DIGITS);
    while rest > 0 || first == MAX_DIGITS {
        first -= 1;
        digits[first] += (rest % 10) as u8;
        rest /= 10;
    }
    text.put_slice(&digits[first..]);
}

/// Writes the value of the `Cache-Status` header: hit or miss, and the remaining ttl.
fn put_cache_status(text: &mut BytesMut, answer: &Answer, now: Instant) {
    text.put_slice(match answer.source {
        Source::Main | Source::Hot | Source::Stale => &b"groupcache; hit"[..],
        Source::Peer | Source::Loader => b"groupcache; fwd=miss",
    });
    let Some(expires) = answer.entry.expires else { return };
    if answer.source == Source::Stale {
        // A stale value never looks fresh, not even in its first second.
        let over = now.saturating_duration_since(expires);
        text.put_slice(b"; ttl=-");
        put_number(text, (over.as_secs() + u64::from(over.subsec_nanos() > 0)).max(1));
    } else {
        text.put_slice(b"; ttl=");
        put_number(text, expires.saturating_duration_since(now).as_secs());
    }
}

/// The response to a HEAD: that of the GET without its body.
fn head_response(response: Response) -> Response {
    use http_body::Body as _;
    let (mut head, body) = response.into_parts();
    head.extensions.remove::<AttachedPermits>();
    if head.status == StatusCode::NOT_MODIFIED {
        // A GET has no body here either, so a length would be that of the value, which is not sent (RFC 9110, 8.6).
        // axum adds a length to a body that it knows to be empty, so the body is a stream.
        let empty = futures::stream::empty::<Result<bytes::Bytes, std::convert::Infallible>>();
        return Response::from_parts(head, Body::from_stream(empty));
    }
    if let Some(length) = body.size_hint().exact()
        && let Ok(value) = HeaderValue::from_str(&length.to_string())
    {
        head.headers.insert(http::header::CONTENT_LENGTH, value);
    }
    Response::from_parts(head, Body::empty())
}
