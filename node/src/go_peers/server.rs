//! Serves `/_groupcache/{group}/{key}` to golang/groupcache, mailgun/groupcache and groupcache-go processes that use
//! this node as a peer.
//!
//! GET answers as the owner of the key. PUT and DELETE affect only this node, because the caller calls every peer
//! itself.
//!
//! Two of the libraries treat 404 as "no such value" and do not load the key themselves, so this module returns 404
//! only if the loader does not know the key.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::SystemTime;

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use futures::stream;
use groupcache_cluster::answer::{Answer, GetError};
use groupcache_member::cluster::MAX_KEYS;
use groupcache_member::configuration::MAX_KEY_BYTES;
use groupcache_ports::connection::Connection;
use groupcache_ports::deadlines::{self, Timing};
use groupcache_ports::outgoing::{AttachedPermits, SendPermit};
use groupcache_proto::family::SetRequest;
use groupcache_settings::go_peers::Library;
use groupcache_store::value::Outcome;
use http::header::{ALLOW, CONTENT_LENGTH, CONTENT_TYPE, HOST};
use http::{HeaderValue, Method, Request, StatusCode};
use percent_encoding::percent_decode_str;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::Deserialize;

use crate::calls::reads::{ReadMode, Reader};
use crate::calls::responses::error_codes;
use crate::calls::writes::Writer;
use crate::calls::{CallError, Calls};
use crate::go_peers::GoPeers;
use crate::go_peers::problems::GoPeerProblem;
use crate::go_peers::process::BASE;
use crate::go_peers::timestamp::{Expiry, expiry, unix_nanos};
use crate::http::value;

/// The route of these requests.
pub(crate) const ROUTE: &str = "/_groupcache/{*rest}";

/// The methods that are served.
const METHODS: &str = "GET, PUT, DELETE, POST";

/// groupcache-go removes several keys with a POST to this path in a group.
const REMOVE_KEYS: &[u8] = b"_remove-keys/";

/// The fields around the value in a PUT: its key, the group's name and its expiry.
const MAX_FIELDS_BYTES: usize = MAX_KEY_BYTES as usize + 4096;

/// Answers requests of Go processes. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct GoPeerServer {
    pub(crate) calls: Calls,
    pub(crate) go: Arc<GoPeers>,
}

/// The body of groupcache-go's multi-key remove.
#[derive(Deserialize)]
struct RemoveKeys {
    keys: Vec<String>,
}

/// Answers one request.
pub(crate) async fn serve(State(server): State<GoPeerServer>, request: Request<Body>) -> Response {
    let (group, key) = match server.parse_path(&request) {
        Ok(target) => target,
        Err((status, text)) => return text_response(status, &text),
    };
    let method = request.method().clone();
    let result = match &method {
        &Method::GET | &Method::HEAD => return server.get(&group, key, request).await,
        &Method::PUT => server.put(&group, &key, request).await,
        &Method::DELETE => {
            server.go.metrics.asked.with(["remove"]).inc();
            let calls = server.calls.of(request.extensions().get().copied());
            Writer::new(calls, &group).remove_here(vec![key])
        }
        &Method::POST if key.starts_with(REMOVE_KEYS) => server.remove_keys(&group, request).await,
        _ => {
            let mut response =
                text_response(StatusCode::METHOD_NOT_ALLOWED, &format!("{method} is not served here"));
            response.headers_mut().insert(ALLOW, HeaderValue::from_static(METHODS));
            return response;
        }
    };
    result.map_or_else(|error| error_response(&error), |()| Response::new(Body::empty()))
}

impl GoPeerServer {
    /// Parses group and key from the path. Everything after the group and a slash is the key.
    fn parse_path(&self, request: &Request<Body>) -> Result<(String, Bytes), (StatusCode, String)> {
        if !self.go.library().is_some_and(|library| library != Library::Galaxycache) {
            let text = "this node does not serve Go peers: set goPeers.library to the library of the caller";
            self.go.problems.report(GoPeerProblem::NotTurnedOn, BASE, || {
                format!("rejected a Go process at {BASE}: set goPeers.library to its library")
            });
            return Err((StatusCode::NOT_IMPLEMENTED, text.to_owned()));
        }
        let path = request.uri().path().strip_prefix(BASE).unwrap_or_default();
        let path: Vec<u8> = percent_decode_str(path).collect();
        let Some(slash) = path.iter().position(|byte| *byte == b'/') else {
            return Err((StatusCode::BAD_REQUEST, format!("a path is {BASE}{{group}}/{{key}}")));
        };
        let group = String::from_utf8_lossy(&path[..slash]).into_owned();
        Ok((group, Bytes::from(path).slice(slash + 1..)))
    }

    async fn get(&self, group: &str, key: Bytes, request: Request<Body>) -> Response {
        self.go.metrics.asked.with(["get"]).inc();
        self.note_placement(&key, &request);
        let calls = self.calls.of(request.extensions().get().copied());
        let timing = Timing::of(request.extensions());
        let unsent = Connection::of(request.extensions()).unsent;
        drop(request);
        let reader = match Reader::open(calls, group) {
            Ok(reader) => reader.with_mode(ReadMode::Peer),
            Err(error) => return error_response(&error),
        };
        match reader.get(None, key, timing, &unsent).await {
            Ok((answer, permit)) => self.value_response(&answer, permit),
            Err(error) => error_response(&error),
        }
    }

    /// The response with a value, encoded as the libraries do it. The value is not copied into the message.
    fn value_response(&self, answer: &Answer, permit: Option<SendPermit>) -> Response {
        let Outcome::Value(value) = &answer.entry.outcome else {
            return text_response(StatusCode::NOT_FOUND, "the loader has no such key");
        };
        let expire = answer.entry.remaining(self.calls.now()).map_or(0, unix_nanos);
        let mut before = Vec::new();
        let mut after = Vec::new();
        encode_key(1, WireType::LengthDelimited, &mut before);
        encode_varint(value.len() as u64, &mut before);
        encode_key(3, WireType::Varint, &mut after);
        encode_varint(expire.cast_unsigned(), &mut after);
        let length = before.len() + value.len() + after.len();
        let parts = [before.into(), value.clone(), after.into()].map(Ok::<Bytes, Infallible>);
        let mut response = Response::new(Body::from_stream(stream::iter(parts)));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
        AttachedPermits::attach(response.extensions_mut(), permit);
        response
    }

    async fn put(&self, group: &str, key: &Bytes, request: Request<Body>) -> Result<(), CallError> {
        self.go.metrics.asked.with(["set"]).inc();
        let (head, body) = request.into_parts();
        let calls = self.calls.of(head.extensions.get().copied());
        let limit = Writer::new(calls, group).max_value_bytes(key)?;
        let deadline = deadlines::deadline(None);
        let mut reservation = self.calls.incoming().request(group, deadline);
        let body = value::read(&head, body, limit + MAX_FIELDS_BYTES, &mut reservation, deadline).await;
        let set = body.and_then(|body| {
            SetRequest::decode(body)
                .map_err(|error| CallError::Invalid(format!("the body is not a valid SetRequest: {error}")))
        });
        let stored = set.and_then(|set| {
            let ttl = match expiry(set.expire.unwrap_or_default(), SystemTime::now()) {
                Expiry::Never => None,
                Expiry::In(left) => Some(left),
                Expiry::Past(over) => {
                    self.go.problems.report(GoPeerProblem::Expired, "PUT", || {
                        format!("a Go process Set a value that expired {} s ago by this node's clock: nothing is stored; compare the clocks", over.as_secs())
                    });
                    return Writer::new(calls, group).remove_here(vec![set.key]);
                }
            };
            Writer::new(calls, group).set_here(set.key, set.value.unwrap_or_default(), ttl)
        });
        stored.inspect_err(|error| {
            if matches!(error, CallError::ValueTooLarge { .. }) {
                self.go.problems.report(GoPeerProblem::TooLarge, group, || {
                    format!("a Go process Set a value that was rejected: {error}")
                });
            }
        })
    }

    async fn remove_keys(&self, group: &str, request: Request<Body>) -> Result<(), CallError> {
        self.go.metrics.asked.with(["remove"]).inc();
        let (head, body) = request.into_parts();
        let deadline = deadlines::deadline(None);
        let mut reservation = self.calls.incoming().request(group, deadline);
        let max_bytes = MAX_KEYS * MAX_KEY_BYTES as usize;
        let body = value::read(&head, body, max_bytes, &mut reservation, deadline).await?;
        let RemoveKeys { keys } = serde_json::from_slice(&body)
            .map_err(|error| CallError::Invalid(format!("the body is not a valid list of keys: {error}")))?;
        let keys: Vec<Bytes> = keys.into_iter().map(Bytes::from).collect();
        let calls = self.calls.of(head.extensions.get().copied());
        keys.chunks(MAX_KEYS).try_for_each(|keys| Writer::new(calls, group).remove_here(keys.to_vec()))
    }

    fn note_placement(&self, key: &[u8], request: &Request<Body>) {
        let host = request.headers().get(HOST).and_then(|host| host.to_str().ok());
        let host = host.or_else(|| request.uri().authority().map(http::uri::Authority::as_str));
        self.go.check_placement(self.calls.groups().view().as_deref(), host, key);
    }
}

/// Maps an error to a status that the libraries understand. They treat 503 as a final loader failure, and load the
/// value themselves on any other status except 404.
fn error_response(error: &CallError) -> Response {
    let status = match error {
        CallError::Get(GetError::Load(_)) | CallError::Source(_) => StatusCode::SERVICE_UNAVAILABLE,
        CallError::Denied(_) | CallError::ValueTooLarge { .. } | CallError::GroupFull => {
            error_codes(error).status
        }
        CallError::Key(_) | CallError::Invalid(_) | CallError::Encoded(_) => StatusCode::BAD_REQUEST,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    text_response(status, &error.to_string())
}

fn text_response(status: StatusCode, text: &str) -> Response {
    let mut response = Response::new(Body::from(format!("{text}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}
