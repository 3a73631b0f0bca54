//! The fast path for cache hits over HTTP and gRPC, which bypasses the router.
//!
//! Most calls are served here, without middleware, a timer or a task. The other usual Gets continue in `misses` and
//! `grpc_gets`, and everything else in the router. The client gets the same response either way. Gets are also shed
//! here, because the router costs about as much as their answer.

use std::borrow::Cow;
use std::task::{Poll, ready};
use std::time::{Duration, SystemTime};

use axum::body::Body;
use bytes::{Buf, Bytes};
use futures::future::BoxFuture;
use groupcache_cluster::answer::Answer;
use groupcache_ports::client_queue::Flooding;
use groupcache_ports::connection::Connection;
use groupcache_ports::deadlines::{self, GRPC_TIMEOUT, Timing, is_grpc};
use groupcache_ports::http1_messages::{PlainRequest, Responses};
use groupcache_ports::outgoing::SMALL_BYTES;
use groupcache_ports::peeked_body::PeekedBody;
use groupcache_ports::serving::{Handler, Hits, PlainOutcome, SmallBody};
use groupcache_proto::cache::GetRequest;
use http::header::{IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, RANGE};
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri};
use prost::Message;

use crate::access::Caller;
use crate::access::authorization::Authorization;
use crate::calls::Calls;
use crate::calls::reads::{Read, Reader, Shed};
use crate::calls::responses::get_response;
use crate::data::grpc_gets::{self, UsualGet};
use crate::data::misses::UsualMiss;
use crate::data::{busy, misses};
use crate::grpc::{BATCH, PREFIX_BYTES, SESSION};
use crate::http::key_response::KeyResponse;
use crate::http::problem::error_response_in_memory;
use crate::http::request::{self, Collection, KeyPath, TIMEOUT_HEADER};
use crate::http::vary;
use crate::traces::{self, Call};

/// The path of a Get over gRPC.
const GRPC_GET: &str = "/groupcache.v1.CacheService/Get";

/// The headers on which the response to a hit over HTTP depends, except for the token, which nearly every request has.
static HTTP_HEADERS: [HeaderName; 6] = [
    IF_NONE_MATCH,
    IF_MODIFIED_SINCE,
    RANGE,
    IF_RANGE,
    GRPC_TIMEOUT,
    HeaderName::from_static(TIMEOUT_HEADER),
];

/// What the fast path has found out about a Get.
enum Lookup {
    /// It is answered here.
    SmallHit(Answer),
    Shed,
    /// It continues elsewhere.
    Begun {
        read: Read,
        caller: Option<Caller>,
    },
    /// The router takes all steps, and gives the reason if it is denied.
    NotBegun,
}

/// A valid HTTP request for one key.
struct HttpGet<'a> {
    group: Cow<'a, str>,
    key: Cow<'a, [u8]>,
    timeout: Option<Duration>,
}

impl<'a> HttpGet<'a> {
    fn parse(uri: &'a Uri, headers: &HeaderMap) -> Option<Self> {
        let KeyPath { group, collection: Collection::Keys, key } = request::parse_path(uri).ok()? else {
            return None;
        };
        // Usually a plain request has none of the headers that matter.
        let timeout = if headers.is_empty() {
            None
        } else {
            request::requested_timeout(headers).ok()?.or(deadlines::grpc_timeout(headers).ok()?)
        };
        Some(HttpGet { group, key: key?, timeout })
    }
}

/// Answers Gets of cached keys. Cheap to clone.
#[derive(Clone, Debug)]
pub struct CachedKeys {
    calls: Calls,
}

impl Hits for CachedKeys {
    /// Answers the request if it is a Get of a small cached value.
    fn answer(&self, request: &mut Request<PeekedBody>) -> Poll<Option<Response<SmallBody>>> {
        let since = traces::sampled_since(|name| request.headers().get(name).map(HeaderValue::as_bytes));
        let path = request.uri().path();
        let is_http = request.method() == Method::GET;
        let found = if is_http || request.method() == Method::HEAD {
            self.look_up_http(request, since)
        } else if request.method() == Method::POST && path == GRPC_GET && is_grpc(request.headers()) {
            // Usually the message arrives together with its head, or right after it.
            let Some(message) = ready!(request.body_mut().peek(SMALL_BYTES)).cloned() else {
                return Poll::Ready(None);
            };
            self.look_up_grpc(request, message, since)
        } else {
            None
        };
        let Some((lookup, flooding)) = found else { return Poll::Ready(None) };
        if let Some(flooding) = flooding {
            request.extensions_mut().insert(flooding);
        }
        Poll::Ready(match lookup {
            Lookup::SmallHit(hit) if is_http => Some(self.http_response(&hit, request.headers())),
            Lookup::SmallHit(hit) => Some(grpc_gets::encode(&get_response(&hit, self.calls.now()))),
            Lookup::Shed if is_http => Some(busy::http_response()),
            Lookup::Shed => Some(busy::grpc_response()),
            Lookup::Begun { read, .. } => {
                request.extensions_mut().insert(read);
                None
            }
            Lookup::NotBegun => None,
        })
    }

    fn resume(&self, extensions: &mut Extensions) -> Option<BoxFuture<'static, Response<Body>>> {
        let get = extensions.remove::<UsualGet>()?;
        let begun = extensions.remove();
        let unsent = Connection::of(extensions).unsent;
        Some(Box::pin(get.respond(self.calls.clone(), begun, Timing::of(extensions), unsent)))
    }

    fn resumes(&self, extensions: &Extensions) -> bool {
        extensions.get::<UsualGet>().is_some()
    }

    fn is_stream(&self, path: &str) -> bool {
        path == SESSION || path == BATCH
    }

    fn is_removal(&self, path: &str) -> bool {
        let method = path.strip_prefix("/groupcache.v1.CacheService/");
        matches!(method, Some("Remove" | "RemoveMany" | "RemoveMatching" | "Flush"))
    }

    fn is_set(&self, method: &Method, path: &str) -> bool {
        (method == Method::PUT && path.starts_with("/v1/groups/"))
            || path == "/groupcache.v1.CacheService/Set"
    }

    fn answer_plain(&self, request: &PlainRequest<'_>, responses: &mut Responses) -> PlainOutcome {
        let since = traces::sampled_since(|name| request.header(name));
        let Some(mut headers) = request.headers(&HTTP_HEADERS) else { return to_router() };
        if since.is_some() {
            let Some(trace_headers) = request.headers(&traces::HEADERS) else { return to_router() };
            headers.extend(trace_headers);
        }
        let Some(get) = HttpGet::parse(&request.uri, &headers) else { return to_router() };
        let span = since.map(|since| (since, Call::HTTP_GET));
        let authorization = request.authorization.map_or(Authorization::Absent, Authorization::One);
        match self.look_up(authorization, &headers, &get.group, &get.key, get.timeout, span) {
            Lookup::SmallHit(hit) => match vary::check(self.calls.access(), &hit, request.all_headers()) {
                Ok(()) => KeyResponse::new(&hit, self.calls.now(), &headers).write(responses),
                Err(error) => responses.add_built(&error_response_in_memory(&error)),
            },
            Lookup::Shed => busy::write_http_response(responses),
            Lookup::Begun { read: Read::Miss(admitted), caller } if misses::is_usual(request) => {
                let miss = UsualMiss {
                    calls: self.calls.clone(),
                    caller,
                    admitted,
                    group: get.group.into_owned(),
                    key: Bytes::copy_from_slice(&get.key),
                    timing: Timing::now(get.timeout),
                    headers,
                };
                return PlainOutcome::Deferred(Handler::Miss(Box::pin(miss.respond())));
            }
            Lookup::Begun { read, .. } => {
                let mut extensions = Extensions::new();
                extensions.insert(read);
                return PlainOutcome::Deferred(Handler::Router(extensions));
            }
            Lookup::NotBegun => return to_router(),
        }
        PlainOutcome::Answered
    }
}

/// Leaves all steps of a request to the router.
fn to_router() -> PlainOutcome {
    PlainOutcome::Deferred(Handler::default())
}

impl CachedKeys {
    /// Serves cache hits from `calls`.
    #[must_use]
    pub fn new(calls: Calls) -> Self {
        CachedKeys { calls }
    }

    /// Looks up the key of a GET. A HEAD is only ranked. `None` if the request is not a valid one for a key.
    fn look_up_http(
        &self,
        request: &Request<PeekedBody>,
        since: Option<SystemTime>,
    ) -> Option<(Lookup, Option<Flooding>)> {
        let get = HttpGet::parse(request.uri(), request.headers())?;
        let mut lookup = Lookup::NotBegun;
        if request.method() == Method::GET {
            let span = since.map(|since| (since, Call::HTTP_GET));
            let headers = request.headers();
            lookup =
                self.look_up(Authorization::of(headers), headers, &get.group, &get.key, get.timeout, span);
        }
        let flooding = self.flooding(&lookup, &get.group);
        Some((lookup, flooding))
    }

    fn http_response(&self, hit: &Answer, headers: &HeaderMap) -> Response<SmallBody> {
        let response = match vary::check(self.calls.access(), hit, vary::names_and_values(headers)) {
            Ok(()) => KeyResponse::new(hit, self.calls.now(), headers).build(),
            Err(error) => error_response_in_memory(&error),
        };
        response.map(|data| SmallBody { data: Some(data), trailers: None })
    }

    /// Looks up the key of a gRPC request, and marks it if it needs no router. `None` if the message is invalid.
    fn look_up_grpc(
        &self,
        request: &mut Request<PeekedBody>,
        mut message: Bytes,
        since: Option<SystemTime>,
    ) -> Option<(Lookup, Option<Flooding>)> {
        let (&[compressed, ref length @ ..], _) = message.split_first_chunk::<PREFIX_BYTES>()?;
        let length = u32::from_be_bytes(*length) as usize;
        if compressed != 0 || length != message.len() - PREFIX_BYTES {
            return None;
        }
        let headers = request.headers();
        let timeout = deadlines::grpc_timeout(headers).ok()?;
        message.advance(PREFIX_BYTES);
        let GetRequest { group, key, fill_token_wanted, only_if_cached, uncounted: _ } =
            GetRequest::decode(message).ok()?;
        let span = since.map(|since| (since, Call::Grpc(&GRPC_GET[1..])));
        let has_options = fill_token_wanted || only_if_cached;
        let lookup = if has_options {
            Lookup::NotBegun
        } else {
            self.look_up(Authorization::of(headers), headers, &group, &key, timeout, span)
        };
        let flooding = self.flooding(&lookup, &group);
        if let Lookup::Begun { caller, .. } = lookup
            && grpc_gets::is_usual(headers)
        {
            // Copied, because the key points into the connection's buffer, and the call may wait a long time.
            let key = Bytes::copy_from_slice(&key);
            request.extensions_mut().insert(UsualGet { caller, group, key });
        }
        Some((lookup, flooding))
    }

    /// The mark for a read that may have to wait, if its group is among the busiest.
    fn flooding(&self, lookup: &Lookup, group: &str) -> Option<Flooding> {
        let may_wait = matches!(lookup, Lookup::NotBegun | Lookup::Begun { read: Read::Miss(_), .. });
        if may_wait && self.calls.is_flooding(group) { Some(Flooding) } else { None }
    }

    /// Looks up a key. `span`: the start of the call's span and the call, if it is sampled.
    #[inline(always)]
    fn look_up(
        &self,
        authorization: Authorization<'_>,
        headers: &HeaderMap,
        group: &str,
        key: &[u8],
        timeout: Option<Duration>,
        span: Option<(SystemTime, Call<'_>)>,
    ) -> Lookup {
        let Some(reader) = Reader::try_open(&self.calls, authorization, group) else {
            return Lookup::NotBegun;
        };
        match reader.begin(key, timeout) {
            // The span of a large value is created by the router.
            Ok(Read::Hit(hit)) if hit.entry.value_bytes() < SMALL_BYTES => {
                if let Some(span) = span {
                    traces::hit(
                        headers,
                        span,
                        group,
                        &hit,
                        KeyResponse::new(&hit, self.calls.now(), headers).status,
                    );
                }
                Lookup::SmallHit(hit)
            }
            Ok(read) => Lookup::Begun { read, caller: reader.caller() },
            Err(Shed) => Lookup::Shed,
        }
    }
}
