//! Single-key writes over HTTP: PUT, DELETE, and the atomic operations that a POST selects with a header.
//!
//! Atomic operations use POST because proxies retry PUT and DELETE. A web page cannot make a browser send the header
//! cross-site.

use std::pin::pin;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use groupcache_cluster::answer::GetError;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::operation::{Action, Expiry, parse_number};
use groupcache_key_value::results::{Applied, Former, Returning};
use groupcache_ports::connection::Connection;
use groupcache_ports::outgoing::AttachedPermits;
use groupcache_ports::serving::departure::Departure;
use groupcache_store::metadata::Metadata;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Method, Request, StatusCode};
use tokio::time::Instant;

use crate::calls::writes::Writer;
use crate::calls::{CallError, Calls};
use crate::http::problem::{new_response, no_such_key};
use crate::http::request::{PutOptions, SOURCE_VERSION_HEADER, WriteOptions, put_options, write_options};
use crate::http::value;

/// The header with the operation of a POST.
pub(super) const OPERATION_HEADER: &str = "groupcache-operation";

/// The kind of write that a request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteKind {
    Put,
    Delete,
    Swap,
    Add,
    Expire,
    Take,
}

/// Answers a PUT, DELETE or POST of a key. Only a DELETE and the invalidation by a PUT outlast their caller.
pub(super) async fn serve(
    calls: &Calls,
    group: &str,
    key: Bytes,
    deadline: Instant,
    request: Request<Body>,
) -> Result<Response, CallError> {
    let method = request.method().clone();
    let departure = (method != Method::DELETE).then(|| Departure::of(request.extensions()));
    let writer = Writer::new(calls.of(request.extensions().get().copied()), group);
    {
        let write = pin!(run(calls, group, key.clone(), deadline, request));
        let Some(departure) = departure else { return write.await };
        if let Some(result) = departure.until(write).await {
            return result;
        }
    }
    if method == Method::PUT {
        writer.abandon_set(key).await;
    }
    Err(GetError::DeadlineExceeded.into())
}

async fn run(
    calls: &Calls,
    group: &str,
    key: Bytes,
    deadline: Instant,
    request: Request<Body>,
) -> Result<Response, CallError> {
    let (head, mut body) = request.into_parts();
    let writer = Writer::new(calls.of(head.extensions.get().copied()), group);
    // Kept until the response is sent: storing takes that long, and needs the value.
    let mut reservation = calls.incoming().request(group, deadline);
    let (kind, PutOptions { ttl, metadata, write }, value) = if head.method == Method::DELETE {
        let (kind, options) = parse(&head)?;
        (kind, options, Bytes::new())
    } else {
        // Checked before the body is read, so that a client that sent `Expect: 100-continue` need not send it in vain.
        match parse(&head).and_then(|parsed| Ok((parsed, writer.max_value_bytes(&key)?))) {
            Ok(((kind, options), limit)) => {
                (kind, options, value::read(&head, body, limit, &mut reservation, deadline).await?)
            }
            Err(error) => {
                value::drain(&head, &mut body, deadline).await;
                return Err(error);
            }
        }
    };
    let WriteOptions { source_version, conditions } = write;
    let action = match kind {
        WriteKind::Put if conditions.is_empty() => {
            return writer
                .set(key, NewValue { value, metadata, ttl, source_version }, deadline)
                .await
                .map(|()| no_content());
        }
        WriteKind::Delete if conditions.is_empty() => {
            return writer.remove(vec![key], source_version, deadline).await.map(|_| no_content());
        }
        WriteKind::Put | WriteKind::Swap => Action::Store(value, Expiry::After(ttl)),
        WriteKind::Add => Action::Add { amount: amount(&value)?, ttl },
        _ if !value.is_empty() => return Err(CallError::Invalid("expire and take have no body".to_owned())),
        WriteKind::Expire => Action::Expire(ttl),
        WriteKind::Delete | WriteKind::Take => Action::Remove,
    };
    let returning =
        if matches!(kind, WriteKind::Swap | WriteKind::Take) { Returning::Value } else { Returning::ETag };
    let effect = writer.apply(key, &action.only_if(conditions), metadata, returning, deadline).await?;
    respond(group, kind, effect, &head, deadline).await
}

/// Parses the headers.
fn parse(head: &Parts) -> Result<(WriteKind, PutOptions), CallError> {
    let kind = match head.headers.get(OPERATION_HEADER).map(HeaderValue::as_bytes) {
        None if head.method == Method::PUT => return Ok((WriteKind::Put, put_options(&head.headers)?)),
        None if head.method == Method::DELETE => {
            return Ok((
                WriteKind::Delete,
                PutOptions { ttl: None, metadata: Metadata::NONE, write: write_options(&head.headers)? },
            ));
        }
        _ if head.method != Method::POST => {
            return Err(CallError::Invalid(format!("the header {OPERATION_HEADER} needs the method POST")));
        }
        Some(b"swap") => WriteKind::Swap,
        Some(b"add") => WriteKind::Add,
        Some(b"expire") => WriteKind::Expire,
        Some(b"take") => WriteKind::Take,
        _ => {
            return Err(CallError::Invalid(format!(
                "a POST needs the header {OPERATION_HEADER} with swap, add, expire or take; PUT stores a value"
            )));
        }
    };
    let options = put_options(&head.headers)?;
    if options.write.source_version.is_some() {
        return Err(CallError::Invalid(format!("use either {SOURCE_VERSION_HEADER} or {OPERATION_HEADER}")));
    }
    Ok((kind, options))
}

fn amount(body: &[u8]) -> Result<i64, CallError> {
    let invalid = || CallError::Invalid("the body of add must be an integer, such as 1 or -5".to_owned());
    parse_number(body.trim_ascii()).ok_or_else(invalid)
}

async fn respond(
    group: &str,
    kind: WriteKind,
    effect: Applied,
    head: &Parts,
    deadline: Instant,
) -> Result<Response, CallError> {
    if !effect.conditions_hold {
        return Err(CallError::Condition);
    }
    let (body, content_type) = match (kind, effect.former, effect.sum) {
        (.., Some(sum)) => (sum.to_string().into(), "text/plain"),
        (WriteKind::Swap | WriteKind::Take, Some(Former::Value(former)), _) => {
            (former, "application/octet-stream")
        }
        (WriteKind::Expire | WriteKind::Take, None, _) => return Ok(no_such_key()),
        _ => return Ok(no_content()),
    };
    let permit =
        Connection::of(&head.extensions).unsent.reserve_after_write(group, body.len(), deadline).await?;
    let mut response = new_response(StatusCode::OK, body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    AttachedPermits::attach(response.extensions_mut(), permit);
    Ok(response)
}

/// The response to a write without a result.
pub(super) fn no_content() -> Response {
    new_response(StatusCode::NO_CONTENT, Bytes::new())
}
