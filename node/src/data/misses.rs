//! Serves the usual miss or forwarded Get over HTTP/1.1 without hyper and the router, which would be much of its cost.

use std::time::Duration;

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
use crate::http::request::{EarlierDeadline, TIMEOUT_HEADER};
use crate::owner_headers;

/// A header that begins with one of these can change what a miss does.
const ROUTED_PREFIXES: [&str; 4] = ["cache-control", "groupcache-", "grpc-", "traceparent"];

/// False if only the router can answer a miss of this request.
pub(super) fn is_usual(request: &PlainRequest<'_>) -> bool {
    !request.header_names().any(needs_router)
}

/// Starts a Get, unless it is denied. `headers` are those on which its response depends.
pub(super) fn start(
    calls: &Calls,
    group: &str,
    key: &[u8],
    timeout: Option<Duration>,
    headers: HeaderMap,
) -> Option<PlainMiss> {
    if !calls.access().admits(&headers, Verb::Get, group, || calls.canonical_name(group)) {
        return None;
    }
    let caller = calls.access().identify(&headers).ok()?;
    let deadline = deadlines::deadline(timeout);
    let key = Bytes::copy_from_slice(key);
    let group = group.to_owned();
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
