//! The HTTP API.
//!
//! `GET|HEAD|PUT|DELETE|POST /v1/groups/{group}/keys/{key}`, and `DELETE /v1/groups/{group}/all-keys` for a Flush.
//! `DELETE` of `tags/{tag}` and `prefixes/{prefix}` in place of `keys/{key}` removes the entries that match.

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use groupcache_ports::connection::Connection;
use groupcache_ports::deadlines;
use groupcache_ports::deadlines::{Timing, is_grpc};
use groupcache_ports::outgoing::AttachedPermits;
use http::header::ALLOW;
use http::request::Parts;
use http::{HeaderValue, Method, Request, StatusCode};

use crate::calls::load_tokens::{AnswerOrToken, LoadingGet, get_or_load};
use crate::calls::reads::{ReadMode, Reader};
use crate::calls::responses::truncate;
use crate::calls::writes::Writer;
use crate::calls::{CallError, Calls};
use crate::http::key_response::KeyResponse;
use crate::http::problem::{error_response, problem};
use crate::http::request::{KeyRequest, Target, is_only_if_cached, parse};
use crate::owner_headers;

mod conditions;
pub(crate) mod key_response;
mod load_tokens;
pub(crate) mod problem;
pub mod request;
mod selection;
pub(crate) mod value;
pub(crate) mod vary;
mod write;

/// Maximum length of a path quoted in an error message.
const MAX_SHOWN_BYTES: usize = 256;

/// The route of this API.
pub const ROUTE: &str = "/v1/groups/{*rest}";

/// The methods for a key.
const KEY_METHODS: &str = "GET, HEAD, PUT, DELETE, POST";

/// The methods for a whole group, and for tags and prefixes.
const GROUP_METHODS: &str = "DELETE";

/// Answers one request of this API.
pub async fn serve(State(calls): State<Calls>, mut request: Request<Body>) -> Response {
    let method = request.method().clone();
    if method == Method::HEAD {
        // Ranges are defined only for GET (RFC 9110, 14.2).
        request.headers_mut().remove(http::header::RANGE);
    }
    let caller_calls = calls.of(request.extensions().get().copied());
    let response = match (&method, parse(&request)) {
        (&Method::GET | &Method::HEAD, Ok(KeyRequest { group, target: Target::Key(key), timing })) => {
            let (head, _body) = request.into_parts();
            get(&calls, &group, key, timing, head).await.unwrap_or_else(|error| error_response(&error))
        }
        (
            &Method::PUT | &Method::DELETE | &Method::POST,
            Ok(KeyRequest { group, target: Target::Key(key), timing }),
        ) => {
            let changed = if load_tokens::is_result(request.headers()) {
                Box::pin(load_tokens::complete(&calls, &group, key, timing.deadline(), request)).await
            } else {
                Box::pin(write::serve(&calls, &group, key, timing.deadline(), request)).await
            };
            changed.unwrap_or_else(|error| error_response(&error))
        }
        (&Method::DELETE, Ok(KeyRequest { group, target: Target::All, timing })) => {
            let flushed = Writer::new(caller_calls, &group).flush(timing.deadline()).await;
            flushed.map_or_else(|error| error_response(&error), |()| write::no_content())
        }
        (&Method::DELETE, Ok(KeyRequest { group, target: Target::Matching { tags, prefixes }, timing })) => {
            let removed =
                Writer::new(caller_calls, &group).remove_matching(tags, prefixes, timing.deadline()).await;
            removed.map_or_else(|error| error_response(&error), |()| write::no_content())
        }
        (&Method::GET | &Method::HEAD | &Method::PUT | &Method::DELETE | &Method::POST, Err(error)) => {
            error_response(&error)
        }
        (_, Ok(KeyRequest { target: Target::All | Target::Matching { .. }, .. })) => {
            let detail =
                format!("keys cannot be listed or written here; {GROUP_METHODS} removes all that match");
            method_not_allowed(&detail, GROUP_METHODS)
        }
        _ => method_not_allowed(
            &format!("{method} is not allowed here; use one of {KEY_METHODS}"),
            KEY_METHODS,
        ),
    };
    if method == Method::HEAD { head_response(response) } else { response }
}

/// Answers a GET or HEAD of a key.
async fn get(
    calls: &Calls,
    group: &str,
    key: Bytes,
    timing: Timing,
    mut head: Parts,
) -> Result<Response, CallError> {
    let begun = head.extensions.remove();
    let connection = Connection::of(&head.extensions);
    let mut reader = Reader::open(calls.of(head.extensions.get().copied()), group)?;
    let mut lifetime = None;
    if is_only_if_cached(&head.headers) {
        reader = reader.with_mode(ReadMode::OnlyIfCached);
    } else if head.method == Method::GET {
        lifetime = load_tokens::wanted_lifetime(&head.headers)?;
    }
    let (answer, permit) = if let Some(lifetime) = lifetime {
        let get = LoadingGet { key: key.clone(), lifetime, timing };
        match Box::pin(get_or_load(reader, begun, get, &connection)).await? {
            AnswerOrToken::Answer(answered) => answered,
            AnswerOrToken::Token(token) => return Ok(load_tokens::token_response(&token)),
        }
    } else {
        reader.get(begun, key.clone(), timing, &connection.unsent).await?
    };
    vary::check(calls.access(), &answer, vary::names_and_values(&head.headers))?;
    let mut response: Response = KeyResponse::new(&answer, calls.now(), &head.headers).build();
    response.headers_mut().extend(owner_headers::of(calls.groups(), &key, &answer));
    if response.status().is_success() {
        AttachedPermits::attach(response.extensions_mut(), permit);
    }
    Ok(response)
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

/// Rejects a request. Its body is still read, because many clients read no response before they have sent everything.
pub(crate) async fn refuse(request: Request<Body>, error: &CallError) -> Response {
    let (head, mut body) = request.into_parts();
    value::drain(&head, &mut body, deadlines::deadline(None)).await;
    let response = error_response(error);
    if head.method == Method::HEAD { head_response(response) } else { response }
}

fn method_not_allowed(detail: &str, allowed: &'static str) -> Response {
    let mut response = problem(StatusCode::METHOD_NOT_ALLOWED, "method", "Method not allowed", detail);
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}

/// The response to a HEAD: that of the GET without its body.
fn head_response(response: Response) -> Response {
    use http_body::Body as _;
    let (mut head, body) = response.into_parts();
    head.extensions.remove::<AttachedPermits>();
    if head.status == StatusCode::NOT_MODIFIED {
        // A GET has no body here either, so a length would be that of the value, which is not sent (RFC 9110, 8.6).
        // axum adds a length to a body that it knows to be empty, so the body is a stream.
        let empty = futures::stream::empty::<Result<Bytes, std::convert::Infallible>>();
        return Response::from_parts(head, Body::from_stream(empty));
    }
    if let Some(length) = body.size_hint().exact()
        && let Ok(value) = HeaderValue::from_str(&length.to_string())
    {
        head.headers.insert(http::header::CONTENT_LENGTH, value);
    }
    Response::from_parts(head, Body::empty())
}
