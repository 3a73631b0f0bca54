//! The headers of loads with a token, and the POST that returns or renews it.
//!
//! A result is never a PUT: a node or a proxy that ignored the token would turn it into a Set, which can undo a Remove.

use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use groupcache_cluster::caller::TokenAction;
use groupcache_cluster::loader::{LoadError, Loaded, SourceAnswer};
use groupcache_member::configuration::MAX_VALUE_BYTES;
use groupcache_member::wire::millis;
use groupcache_ports::connection::Connection;
use groupcache_ports::outgoing::AttachedPermits;
use groupcache_store::value::Outcome;
use http::header::CACHE_CONTROL;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode};
use tokio::time::Instant;
use tonic::Code;

use crate::calls::getter_results::failed;
use crate::calls::load_tokens::{HeldToken, NewToken, TokenLifetime};
use crate::calls::{CallError, Calls};
use crate::http::key_response::KeyResponse;
use crate::http::problem::new_response;
use crate::http::request::{PutOptions, number, put_options};
use crate::http::value;
use crate::http::write::{OPERATION_HEADER, no_content};

/// In a GET, how long the caller needs to load the key. With a token, how long that is valid.
const LOAD_TIME: HeaderName = HeaderName::from_static("groupcache-load-ms");

/// In a GET, asks for a token that expires unless it is renewed this often. With a token, confirms that.
const RENEWAL_TIME: HeaderName = HeaderName::from_static("groupcache-renew-ms");

/// With a token, how long before its arrival the read of its result may have begun.
const MAX_VIEW_AGE: HeaderName = HeaderName::from_static("groupcache-max-view-age-ms");

const TOKEN: HeaderName = HeaderName::from_static("groupcache-load-token");

/// RFC 7240. With `return=representation`, a failure is answered with what the waiting callers get instead of it.
const PREFER: HeaderName = HeaderName::from_static("prefer");

/// What the holder of a token reports.
#[derive(Clone, Copy)]
enum ResultKind {
    Loaded,
    NotFound,
    Failed,
    Declined,
    StillLoading,
}

/// The lifetime of the token with which the caller offers to load the key, if it does.
pub(super) fn wanted_lifetime(headers: &HeaderMap) -> Result<Option<TokenLifetime>, CallError> {
    const LOAD_FORM: &str = "the longest time that a load takes, in milliseconds, such as 2000";
    const RENEWAL_FORM: &str = "the longest time between two renewals, in milliseconds, such as 2000";
    let Some(total) = positive_time(headers, &LOAD_TIME, LOAD_FORM)? else { return Ok(None) };
    let renew_within = positive_time(headers, &RENEWAL_TIME, RENEWAL_FORM)?;
    Ok(Some(TokenLifetime { total, renew_within }))
}

fn positive_time(headers: &HeaderMap, name: &HeaderName, form: &str) -> Result<Option<Duration>, CallError> {
    match number(headers, name, form)? {
        Some(0) => Err(CallError::Invalid(format!("invalid {name} \"0\": use {form}"))),
        time => Ok(time.map(Duration::from_millis)),
    }
}

/// The response that asks the caller to load the key.
pub(super) fn token_response(NewToken { token, lifetime, max_view_age }: &NewToken) -> Response {
    let mut response: Response = new_response(StatusCode::ACCEPTED, Bytes::new());
    let headers = response.headers_mut();
    // Base64 is always a valid value.
    headers.extend(HeaderValue::from_str(token).map(|token| (TOKEN, token)));
    headers.insert(LOAD_TIME, millis(lifetime.total).into());
    if let Some(period) = lifetime.renew_within {
        headers.insert(RENEWAL_TIME, millis(period).into());
    }
    if let Some(age) = *max_view_age {
        headers.insert(MAX_VIEW_AGE, millis(age).into());
    }
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// True if a write is meant as the result of a load.
pub(super) fn is_result(headers: &HeaderMap) -> bool {
    headers.contains_key(TOKEN) || result_kind(headers).is_some()
}

fn result_kind(headers: &HeaderMap) -> Option<ResultKind> {
    match headers.get(OPERATION_HEADER)?.as_bytes() {
        b"loaded" => Some(ResultKind::Loaded),
        b"not-found" => Some(ResultKind::NotFound),
        b"failed" => Some(ResultKind::Failed),
        b"declined" => Some(ResultKind::Declined),
        b"renew" => Some(ResultKind::StillLoading),
        _ => None,
    }
}

/// Answers the request that returns or renews a token.
pub(super) async fn complete(
    calls: &Calls,
    group: &str,
    key: Bytes,
    deadline: Instant,
    request: Request<Body>,
) -> Result<Response, CallError> {
    let (head, mut body) = request.into_parts();
    let (token, kind, options) = match parse(calls, group, key, &head) {
        Ok(parsed) => parsed,
        Err(error) => {
            value::drain(&head, &mut body, deadline).await;
            return Err(error);
        }
    };
    let mut reservation = calls.incoming().request(group, deadline);
    // As with any loader, the waiters also get a value that is too large for the group to cache.
    let body = value::read(&head, body, MAX_VALUE_BYTES as usize, &mut reservation, deadline).await?;
    let action = match kind {
        ResultKind::Loaded => TokenAction::Complete(Some(Ok(source_answer(Outcome::Value(body), options)))),
        ResultKind::NotFound => TokenAction::Complete(Some(Ok(source_answer(Outcome::NotFound, options)))),
        ResultKind::Failed => {
            let error = failed(Code::Unknown, &String::from_utf8_lossy(&body));
            if wants_answer(&head.headers) {
                let connection = Connection::of(&head.extensions);
                return Box::pin(fail_and_get(calls, token, error, deadline, &connection)).await;
            }
            TokenAction::Complete(Some(Err(error)))
        }
        ResultKind::Declined => TokenAction::Complete(None),
        ResultKind::StillLoading => TokenAction::Renew,
    };
    token.send(action, deadline).await?;
    Ok(no_content())
}

fn wants_answer(headers: &HeaderMap) -> bool {
    let lines = headers.get_all(PREFER).iter().filter_map(|line| line.to_str().ok());
    let mut preferences = lines.flat_map(|line| line.split(','));
    preferences.any(|preference| preference.trim().eq_ignore_ascii_case("return=representation"))
}

async fn fail_and_get(
    calls: &Calls,
    token: HeldToken<'_>,
    error: LoadError,
    deadline: Instant,
    connection: &Connection,
) -> Result<Response, CallError> {
    let Some((answer, permit)) = token.fail_and_get(error, deadline, &connection.unsent).await? else {
        return Ok(no_content());
    };
    let mut response: Response = KeyResponse::new(&answer, calls.now(), &HeaderMap::new()).build();
    if response.status().is_success() {
        AttachedPermits::attach(response.extensions_mut(), permit);
    }
    Ok(response)
}

fn parse<'a>(
    calls: &'a Calls,
    group: &str,
    key: Bytes,
    head: &Parts,
) -> Result<(HeldToken<'a>, ResultKind, PutOptions), CallError> {
    let headers = &head.headers;
    let (&Method::POST, Some(token), Some(kind)) = (&head.method, headers.get(TOKEN), result_kind(headers))
    else {
        return Err(CallError::Invalid(format!(
            "the result of a load is a POST with the headers {TOKEN} and {OPERATION_HEADER}: loaded, not-found, failed, \
             declined or renew"
        )));
    };
    let options = put_options(headers)?;
    if !options.write.conditions.is_empty() {
        return Err(CallError::Invalid(
            "the result of a load cannot have conditions such as if-match".to_owned(),
        ));
    }
    let token = HeldToken::new(calls.of(head.extensions.get().copied()), group, key, token.as_bytes())?;
    Ok((token, kind, options))
}

fn source_answer(outcome: Outcome, PutOptions { ttl, metadata, write }: PutOptions) -> SourceAnswer {
    SourceAnswer::new(Loaded { outcome, ttl, version: write.source_version }, metadata)
}
