//! Tracing for data port calls: reads the caller's trace context and propagates it to loaders.
//!
//! [`export`] sends the spans to a collector. Without a collector the context is passed on as it came.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use axum::body::Body;
use axum::middleware::Next;
use axum::response::Response;
use groupcache_cluster::answer::{Answer, Source};
use groupcache_cluster::trace::{self, Failure, Headers, KeyValue, PARENT, STATE, Span};
use groupcache_ports::deadlines::is_grpc;
use http::{HeaderMap, HeaderName, Method, Request, StatusCode};
use tonic::{Code, Status};

use crate::names::shortened;

mod collector;
pub mod export;
pub mod flags;
mod variables;

/// The headers that the span of a call is made from.
pub(crate) static HEADERS: [HeaderName; 2] =
    [HeaderName::from_static(PARENT), HeaderName::from_static(STATE)];

/// True once this process sends spans to a collector.
static IS_ON: AtomicBool = AtomicBool::new(false);

/// False if `OTEL_PROPAGATORS` is `none`: then the headers are not read.
static PROPAGATES: AtomicBool = AtomicBool::new(true);

/// The route of a key. The path itself is never recorded.
const KEY_ROUTE: &str = "/v1/groups/{group}/keys/{key}";

/// A call, as far as its span may show it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Call<'a> {
    /// The method and the route, if it is known.
    Http(&'a Method, Option<&'static str>),
    /// `SERVICE/METHOD`.
    Grpc(&'a str),
}

/// How a call has ended.
#[derive(Clone, Copy, Debug)]
enum Ending {
    Http(StatusCode),
    Grpc(Code),
}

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

/// Records the span of a Get that the fast path served, with this start time. `status`: that of an HTTP response.
#[cold]
pub(crate) fn hit(
    headers: &HeaderMap,
    (since, call): (SystemTime, Call<'_>),
    group: &str,
    answer: &Answer,
    status: StatusCode,
) {
    let span = begin(headers, call, Some(since));
    span.note(|| get_attributes(group, Some(answer)));
    match call {
        Call::Http(..) => Ending::Http(status).record(&span),
        Call::Grpc(_) => Ending::Grpc(Code::Ok).record(&span),
    }
}

/// Runs a request within the trace of its caller.
pub(crate) async fn follow(request: Request<Body>, next: Next) -> Response {
    if !request.headers().contains_key(PARENT) {
        return next.run(request).await;
    }
    // Boxed, because the future of every request would have its size.
    Box::pin(follow_traced(request, next)).await
}

async fn follow_traced(request: Request<Body>, next: Next) -> Response {
    let span = begin(request.headers(), Call::of(&request), None);
    let response = span.around(next.run(request)).await;
    // The status of a gRPC call that has failed is in its headers.
    let ending = match Status::from_header_map(response.headers()) {
        Some(status) => Ending::Grpc(status.code()),
        None if is_grpc(response.headers()) => Ending::Grpc(Code::Ok),
        None => Ending::Http(response.status()),
    };
    ending.record(&span);
    response
}

/// Starts the span of a call on a session, which has a trace context of its own.
pub(crate) fn session_call(headers: &Headers) -> Span {
    if !PROPAGATES.load(Ordering::Relaxed) {
        return Span::default();
    }
    let call = Call::Grpc("groupcache.v1.SessionService/Session");
    let span = Span::serve(&Headers { parent: &headers.parent, state: &headers.state }, None, || call.name());
    span.note(|| call.attributes());
    span
}

/// Adds the group of a Get to the current span, and where its answer was found.
pub(crate) fn note_get(group: &str, answer: Option<&Answer>) {
    trace::note(|| get_attributes(group, answer));
}

fn begin(headers: &HeaderMap, call: Call<'_>, since: Option<SystemTime>) -> Span {
    if !PROPAGATES.load(Ordering::Relaxed) {
        return Span::default();
    }
    let texts =
        |name| headers.get_all(name).iter().filter_map(|value| value.to_str().ok()).collect::<Vec<_>>();
    // A state may be split over several headers. Several parents are invalid, and stay so when they are joined.
    let parent = texts(PARENT).join(",");
    let state = texts(STATE).join(",");
    let span = Span::serve(&Headers { parent: &parent, state: &state }, since, || call.name());
    span.note(|| call.attributes());
    span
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

impl<'a> Call<'a> {
    /// A GET of a key.
    pub(crate) const HTTP_GET: Call<'static> = Call::Http(&Method::GET, Some(KEY_ROUTE));

    fn of(request: &'a Request<Body>) -> Self {
        let path = request.uri().path();
        if path.starts_with("/groupcache.") && is_grpc(request.headers()) {
            return Call::Grpc(&path[1..]);
        }
        let route = match path.strip_prefix("/v1/groups/").and_then(|rest| rest.split_once('/')) {
            Some((_, "all-keys")) => Some("/v1/groups/{group}/all-keys"),
            Some((_, rest)) if rest.starts_with("keys/") => Some(KEY_ROUTE),
            _ => None,
        };
        Call::Http(request.method(), route)
    }

    fn name(self) -> String {
        match self {
            Call::Http(method, _) => shortened(method.as_str()),
            Call::Grpc(name) => shortened(name),
        }
    }

    /// The attributes of OpenTelemetry's semantic conventions, except those that would show the key.
    fn attributes(self) -> Vec<KeyValue> {
        match self {
            Call::Http(_, route) => {
                let route = route.map(|route| KeyValue::new("http.route", route));
                [KeyValue::new("http.request.method", self.name())].into_iter().chain(route).collect()
            }
            Call::Grpc(name) => {
                let (service, method) = name.split_once('/').unwrap_or((name, ""));
                vec![
                    KeyValue::new("rpc.system", "grpc"),
                    KeyValue::new("rpc.service", shortened(service)),
                    KeyValue::new("rpc.method", shortened(method)),
                ]
            }
        }
    }
}

impl Ending {
    fn record(self, span: &Span) {
        use Code::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unimplemented, Unknown};
        // Only these mark the span of a server as failed, by the conventions of OpenTelemetry.
        let (attribute, number, is_server_error) = match self {
            Ending::Http(status) => {
                ("http.response.status_code", i64::from(status.as_u16()), status.is_server_error())
            }
            Ending::Grpc(code) => (
                "rpc.grpc.status_code",
                i64::from(i32::from(code)),
                matches!(
                    code,
                    Unknown | DeadlineExceeded | Unimplemented | Internal | Unavailable | DataLoss
                ),
            ),
        };
        span.note(|| [KeyValue::new(attribute, number)]);
        if is_server_error {
            span.fail(&self);
        }
    }
}

impl Failure for Ending {
    fn error_type(&self) -> Cow<'static, str> {
        match self {
            Ending::Http(status) => status.as_str().to_owned().into(),
            Ending::Grpc(code) => trace::code_name((*code).into()).into(),
        }
    }
}
