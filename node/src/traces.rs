//! Tracing for data port calls: reads the caller's trace context and propagates it to loaders.
//!
//! [`export`] sends the spans to a collector. Without a collector the headers are not read.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use axum::body::Body;
use axum::middleware::Next;
use axum::response::Response;
use groupcache_group::group::{Answer, Source};
use groupcache_group::trace::{self, Headers, KeyValue, PARENT, STATE, Span};
use groupcache_member::ports::deadlines::is_grpc;
use http::{HeaderMap, HeaderName, Request};
use tonic::{Code, Status};

use crate::names::shortened;

mod collector;
pub mod export;
pub mod flags;

/// The headers that the span of a call is made from.
pub(crate) static HEADERS: [HeaderName; 2] =
    [HeaderName::from_static(PARENT), HeaderName::from_static(STATE)];

/// True once this process sends spans to a collector.
static IS_ON: AtomicBool = AtomicBool::new(false);

/// The current time, if the caller's trace is sampled and this process exports spans. `header` looks up a header.
///
/// Runs on every hit, so it reads only the sampled flag.
#[inline]
pub(crate) fn sampled_since<'a>(header: impl FnOnce(&HeaderName) -> Option<&'a [u8]>) -> Option<SystemTime> {
    const LAST_DIGIT_OF_FLAGS: usize = 54;
    if !IS_ON.load(Ordering::Relaxed) {
        return None;
    }
    let flags = char::from(*header(&HEADERS[0])?.get(LAST_DIGIT_OF_FLAGS)?).to_digit(16)?;
    (flags & 1 == 1).then(SystemTime::now)
}

/// Records the span of a Get that the fast path served, with this start time and name.
#[cold]
pub(crate) fn hit(headers: &HeaderMap, (since, name): (SystemTime, &str), group: &str, answer: &Answer) {
    begin(headers, name, Some(since)).note(|| get_attributes(group, Some(answer)));
}

/// Runs a request within the trace of its caller.
pub(crate) async fn follow(request: Request<Body>, next: Next) -> Response {
    // The path of an HTTP request has the key in it.
    let method = request.uri().path().strip_prefix('/').filter(|path| path.starts_with("groupcache."));
    let name = method.filter(|_| is_grpc(request.headers())).unwrap_or(request.method().as_str());
    let span = begin(request.headers(), name, None);
    if !span.is_in_trace() {
        return next.run(request).await;
    }
    let response = span.around(next.run(request)).await;
    // The status of a gRPC call that has failed is in its headers.
    match Status::from_header_map(response.headers()) {
        Some(status) => {
            span.note(|| [KeyValue::new("rpc.grpc.status_code", i64::from(i32::from(status.code())))]);
            if is_server_error(status.code()) {
                span.fail(status.message());
            }
        }
        None if is_grpc(response.headers()) => {}
        None => {
            let status = response.status();
            span.note(|| [KeyValue::new("http.response.status_code", i64::from(status.as_u16()))]);
            if status.is_server_error() {
                span.fail(status);
            }
        }
    }
    response
}

/// Adds the group of a Get to the current span, and where its answer was found.
pub(crate) fn note_get(group: &str, answer: Option<&Answer>) {
    trace::note(|| get_attributes(group, answer));
}

fn begin(headers: &HeaderMap, name: &str, since: Option<SystemTime>) -> Span {
    if !IS_ON.load(Ordering::Relaxed) || !headers.contains_key(PARENT) {
        return Span::default();
    }
    let texts =
        |name| headers.get_all(name).iter().filter_map(|value| value.to_str().ok()).collect::<Vec<_>>();
    // A state may be split over several headers. Several parents are invalid, and stay so when they are joined.
    let (parent, state) = (texts(PARENT).join(","), texts(STATE).join(","));
    Span::serve(&Headers { parent: &parent, state: &state }, since, || shortened(name))
}

fn get_attributes(group: &str, answer: Option<&Answer>) -> impl Iterator<Item = KeyValue> + use<> {
    let source = answer.map(|answer| match answer.source {
        Source::Main => "main",
        Source::Hot => "hot",
        Source::Peer => "peer",
        Source::Loader => "loader",
        Source::Stale => "stale",
    });
    let group = KeyValue::new(trace::GROUP, shortened(group));
    [group].into_iter().chain(source.map(|source| KeyValue::new("groupcache.source", source)))
}

/// The codes that mark the span of a server as failed, by the conventions of OpenTelemetry.
fn is_server_error(code: Code) -> bool {
    use Code::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unimplemented, Unknown};
    matches!(code, Unknown | DeadlineExceeded | Unimplemented | Internal | Unavailable | DataLoss)
}
