//! Serves the usual miss or forwarded Get over HTTP/1.1 without hyper and the router, which would be much of its cost.

use bytes::Bytes;
use groupcache_ports::deadlines;
use groupcache_ports::http1_messages::PlainRequest;
use groupcache_ports::outgoing::SMALL_BYTES;
use groupcache_ports::serving::PlainMiss;
use http::{Extensions, HeaderMap};

use crate::access::rules::Verb;
use crate::calls::{Calls, LargeHit};
use crate::http::key_response::KeyResponse;
use crate::http::problem::error_response_in_memory;
use crate::http::request::{self, Collection, EarlierDeadline, KeyPath, TIMEOUT_HEADER};
use crate::owner_headers;

/// A header that begins with one of these can change what a miss does.
const ROUTED_PREFIXES: [&str; 4] = ["cache-control", "groupcache-", "grpc-", "traceparent"];

/// Starts a Get, unless it is invalid, denied or unusual. `headers` are those on which its response depends.
pub(super) fn start(calls: &Calls, request: &PlainRequest<'_>, headers: HeaderMap) -> Option<PlainMiss> {
    if request.header_names().any(needs_router) {
        return None;
    }
    let KeyPath { group, collection: Collection::Keys, key } = request::parse_path(&request.uri).ok()? else {
        return None;
    };
    if !calls.access().admits(&headers, Verb::Get, &group, || calls.canonical_name(&group)) {
        return None;
    }
    let caller = calls.access().identify(&headers).ok()?;
    let deadline = deadlines::deadline(request::requested_timeout(&headers).ok()?);
    let key = Bytes::from(key?.into_owned());
    let group = group.into_owned();
    let calls = calls.clone();
    Some(Box::pin(async move {
        let answer = match calls.of(caller).answer(&group, key.clone(), deadline).await {
            Ok(answer) => answer,
            Err(error) => return Ok(error_response_in_memory(&error)),
        };
        if answer.entry.value_bytes() >= SMALL_BYTES {
            let mut extensions = Extensions::new();
            extensions.insert(LargeHit(answer));
            extensions.insert(EarlierDeadline(deadline));
            return Err(extensions);
        }
        let mut response = KeyResponse::new(&answer, calls.now(), &headers).build();
        response.headers_mut().extend(owner_headers::of(calls.groups(), &key, &answer));
        Ok(response)
    }))
}

fn needs_router(header: &str) -> bool {
    !header.eq_ignore_ascii_case(TIMEOUT_HEADER)
        && ROUTED_PREFIXES
            .iter()
            .any(|prefix| header.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix)))
}
