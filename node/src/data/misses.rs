//! Serves the usual miss or forwarded Get over HTTP/1.1 without hyper and the router, which would be much of its cost.

use bytes::Bytes;
use groupcache_ports::deadlines::Timing;
use groupcache_ports::http1_messages::PlainRequest;
use groupcache_ports::outgoing::SMALL_BYTES;
use groupcache_ports::serving::MissOutcome;
use http::{Extensions, HeaderMap};

use crate::access::Caller;
use crate::calls::Calls;
use crate::calls::reads::{Admitted, Read, Reader};
use crate::http::key_response::KeyResponse;
use crate::http::problem::error_response_in_memory;
use crate::http::request::TIMEOUT_HEADER;
use crate::owner_headers;

/// A header that begins with one of these can change what a miss does.
const ROUTED_PREFIXES: [&str; 4] = ["cache-control", "groupcache-", "grpc-", "traceparent"];

/// False if only the router can answer a miss of this request.
pub(super) fn is_usual(request: &PlainRequest<'_>) -> bool {
    !request.header_names().any(needs_router)
}

/// A miss that needs no router.
pub(super) struct UsualMiss {
    pub(super) calls: Calls,
    pub(super) caller: Option<Caller>,
    pub(super) admitted: Admitted,
    pub(super) group: String,
    pub(super) key: Bytes,
    pub(super) timing: Timing,
    /// Those on which its response depends.
    pub(super) headers: HeaderMap,
}

impl UsualMiss {
    /// Returns a small response, or the extensions from which the router sends a large one or one with `Vary`.
    pub(super) async fn respond(self) -> MissOutcome {
        let answer = match Reader::open(self.calls.of(self.caller), &self.group) {
            Ok(reader) => {
                reader.finish(Read::Miss(self.admitted), self.key.clone(), self.timing.deadline()).await
            }
            Err(error) => Err(error),
        };
        let answer = match answer {
            Ok(answer) => answer,
            Err(error) => return MissOutcome::Response(error_response_in_memory(&error)),
        };
        // Only the router has all headers of the request.
        if answer.entry.value_bytes() >= SMALL_BYTES || answer.metadata.vary().is_some() {
            let mut extensions = Extensions::new();
            extensions.insert(Read::Hit(answer));
            extensions.insert(self.timing);
            return MissOutcome::Router(extensions);
        }
        let mut response = KeyResponse::new(&answer, self.calls.now(), &self.headers).build();
        response.headers_mut().extend(owner_headers::of(self.calls.groups(), &self.key, &answer));
        MissOutcome::Response(response)
    }
}

fn needs_router(header: &str) -> bool {
    !header.eq_ignore_ascii_case(TIMEOUT_HEADER)
        && ROUTED_PREFIXES
            .iter()
            .any(|prefix| header.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix)))
}
