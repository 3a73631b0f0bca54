//! Converts calls between nodes, and their responses, to and from wire messages.
//!
//! * `fetches`, `invalidation`, `handoff` and `key_value`: requests with a dedicated message.
//! * `pages`: the messages of the handoff service. `relay`: those of the relay service.
//! * `large_fields`: writes large values without a copy.
//! * `metadata`: what the source says about an entry or a load, as a part of those messages.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::caller::WantedKey;
use groupcache_cluster::named::GroupRef;
use groupcache_cluster::peer::{Ask, PeerError, Reply, Request};
use groupcache_process::causes::causes;
use groupcache_proto::cluster as wire;
use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::exchange_request::Call as StreamCall;
use groupcache_proto::cluster::exchange_response::Answer as StreamAnswer;
use groupcache_store::metadata::Item;
use groupcache_store::value::{Entry, Outcome};
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::wire::metadata::{metadata_from_wire, metadata_to_wire};

pub mod fetches;
mod handoff;
pub(crate) mod invalidation;
mod key_value;
pub(crate) mod large_fields;
mod metadata;
pub(crate) mod pages;
pub(crate) mod relay;

/// Maximum number of keys in one GetMany or RemoveMany.
pub const MAX_KEYS: usize = 1024;

/// Larger values use a separate call on another connection, so that they do not delay small responses.
pub(crate) const MAX_SMALL_BYTES: usize = 64 << 10;

/// Fetched values above this size use yet another connection, so that they do not delay those of medium size.
pub(crate) const MAX_MEDIUM_BYTES: usize = 512 << 10;

/// The header fields common to all calls.
#[derive(Debug)]
pub(crate) struct Head {
    /// The process that calls, and the one that it expects.
    pub(crate) caller: Option<wire::Caller>,
    /// The group's name.
    pub(crate) group: String,
    /// The caller's remaining timeout in milliseconds; `None` if the message has none.
    pub(crate) deadline_ms: Option<u64>,
}

/// A message that names its caller.
pub(crate) trait Called {
    /// The process that calls, and the one that it expects.
    fn caller(&self) -> Option<&wire::Caller>;
}

macro_rules! called {
    ($($message:ident)*) => {
        $(impl Called for wire::$message {
            fn caller(&self) -> Option<&wire::Caller> {
                self.caller.as_ref()
            }
        })*
    };
}

called! {
    FetchRequest FetchManyRequest FetchCachedRequest PurgeRequest StoreRequest BeatRequest FenceRequest
    PeekRequest PeekManyRequest KeyValueRequest
}

/// The response to the request in a message.
pub(crate) type AnswerTo<M> = <<M as RequestMessage>::Request as Ask>::Answer;

/// A request message and its response message. `now` is the time on the groups' clock, which entry timestamps use.
pub(crate) trait RequestMessage: Called + Send + Sized + 'static {
    /// The request in it.
    type Request: Ask;
    /// The message for the response.
    type Answer: Send;

    /// Converts a request to a message.
    fn new(head: Head, request: &Self::Request, now: Instant) -> Self;

    /// Converts a message of another node to a request.
    fn into_request(self, now: Instant) -> Result<(Head, Self::Request), Status>;

    /// Converts a response to a message.
    fn new_answer(reply: Reply<AnswerTo<Self>>, now: Instant) -> Self::Answer;

    /// Decodes a peer's response. `None` for a keepalive, or a type that this release does not know.
    fn read_answer(answer: Self::Answer, now: Instant) -> Option<Reply<AnswerTo<Self>>>;
}

/// A message with its own unary gRPC method.
pub(crate) trait MethodMessage: RequestMessage {
    /// Calls the method.
    fn send(
        self,
        client: ClusterServiceClient<Channel>,
    ) -> impl Future<Output = Result<Response<Self::Answer>, Status>> + Send;
}

macro_rules! methods {
    ($($method:ident($message:ty);)*) => {
        $(impl MethodMessage for $message {
            async fn send(
                self,
                mut client: ClusterServiceClient<Channel>,
            ) -> Result<Response<Self::Answer>, Status> {
                client.$method(self).await
            }
        })*
    };
}

methods! {
    peek(wire::PeekRequest);
    bar(wire::FenceRequest);
    peek_many(wire::PeekManyRequest);
}

/// A message that is sent over the streams between nodes.
pub(crate) trait StreamMessage: RequestMessage {
    /// The call with this message.
    fn into_call(self) -> StreamCall;

    /// The response with this message.
    fn wrap_answer(answer: Self::Answer) -> StreamAnswer;

    /// The message in a response, unless the response is of another kind.
    #[expect(clippy::result_large_err, reason = "the argument is handed back, and a box would allocate")]
    fn unwrap_answer(answer: StreamAnswer) -> Result<Self::Answer, StreamAnswer>;
}

macro_rules! streamed {
    ($($name:ident($message:ty);)*) => {
        $(impl StreamMessage for $message {
            fn into_call(self) -> StreamCall {
                StreamCall::$name(self)
            }

            fn wrap_answer(answer: Self::Answer) -> StreamAnswer {
                StreamAnswer::$name(answer)
            }

            fn unwrap_answer(answer: StreamAnswer) -> Result<Self::Answer, StreamAnswer> {
                if let StreamAnswer::$name(answer) = answer { Ok(answer) } else { Err(answer) }
            }
        })*
    };
}

streamed! {
    Fetch(wire::FetchRequest);
    FetchCached(wire::FetchCachedRequest);
    Purge(wire::PurgeRequest);
    Store(wire::StoreRequest);
    Peek(wire::PeekRequest);
    Beat(wire::BeatRequest);
    KeyValue(wire::KeyValueRequest);
}

/// The name of a call in traces, at both nodes.
pub(crate) fn span_name(request: &Request) -> String {
    format!("groupcache.cluster/{}", request.label())
}

/// Converts the reason why this node cannot serve a call to a gRPC status.
pub(crate) fn error_status(error: &PeerError) -> Status {
    let code = match error {
        PeerError::Unreachable(_) => Code::Unavailable,
        PeerError::Refused(_) => Code::FailedPrecondition,
        PeerError::DeadlineExceeded => Code::DeadlineExceeded,
    };
    Status::new(code, error.to_string())
}

/// Converts the status of a failed call. Only transport failures have a source; all others come from the peer itself.
pub(crate) fn peer_error(status: &Status) -> PeerError {
    if let Some(cause) = std::error::Error::source(status) {
        return PeerError::Unreachable(causes(cause).into());
    }
    match status.code() {
        Code::DeadlineExceeded => PeerError::DeadlineExceeded,
        Code::FailedPrecondition | Code::InvalidArgument | Code::Unimplemented | Code::OutOfRange => {
            PeerError::Refused(status.message().into())
        }
        code => PeerError::Unreachable(format!("{code:?}: {}", status.message()).into()),
    }
}

fn invalid(why: impl Into<String>) -> Status {
    Status::invalid_argument(why)
}

/// Rejects a message with too many parts.
fn check_count(count: usize, max: usize, what: &str) -> Result<(), Status> {
    if count <= max { Ok(()) } else { Err(invalid(format!("{count} {what}; at most {max} are allowed"))) }
}

/// Rejects a request whose answer depends on the caller, if the message does not name it.
fn require_caller(caller: &Option<wire::Caller>) -> Result<(), Status> {
    if caller.is_some() { Ok(()) } else { Err(invalid("the caller is missing")) }
}

/// The group that another node asks for, by its name and the hash of all its names there.
#[must_use]
pub fn requested_group<'a>(caller: Option<&wire::Caller>, group: &'a str) -> GroupRef<'a> {
    GroupRef { name: group, known_as: caller.map_or(0, |caller| caller.known_as) }
}

/// Converts an entry for another node. A negative entry becomes an empty value.
#[must_use]
pub fn entry_to_wire(entry: &Entry, now: Instant) -> wire::Entry {
    let value = match &entry.outcome {
        Outcome::Value(value) => value.clone(),
        Outcome::NotFound => Bytes::new(),
    };
    wire::Entry {
        value,
        ttl_remaining_ms: entry.remaining(now).map(millis),
        age_ms: millis(now.saturating_duration_since(entry.loaded)),
        source_version: entry.source_version,
        metadata: None,
        tags_known: false,
    }
}

/// Converts an entry from another node, translating its times to this node's clock.
#[must_use]
pub fn entry_from_wire(entry: wire::Entry, now: Instant) -> Entry {
    Entry {
        outcome: Outcome::Value(entry.value),
        loaded: now.checked_sub(Duration::from_millis(entry.age_ms)).unwrap_or(now),
        expires: entry.ttl_remaining_ms.map(|ms| after_millis(now, ms)),
        source_version: entry.source_version,
    }
}

/// Like [`entry_to_wire`], with the entry's metadata.
fn item_to_wire(item: &Item, now: Instant) -> wire::Entry {
    let tags_known = !item.metadata.has_unknown_tags();
    wire::Entry { metadata: metadata_to_wire(&item.metadata), tags_known, ..entry_to_wire(item, now) }
}

/// Like [`entry_from_wire`], with the entry's metadata.
fn item_from_wire(mut entry: wire::Entry, now: Instant) -> Item {
    Item {
        metadata: metadata_from_wire(entry.metadata.take(), entry.tags_known),
        entry: entry_from_wire(entry, now),
    }
}

/// Converts a negative entry. `keep`: the receiver may cache it.
fn not_found_to_wire(item: &Item, keep: bool, now: Instant) -> wire::NotFound {
    let ttl_remaining_ms = item.remaining(now).filter(|_| keep).map(millis);
    let tags_known = !item.metadata.has_unknown_tags();
    wire::NotFound { ttl_remaining_ms, metadata: metadata_to_wire(&item.metadata), tags_known }
}

fn not_found_from_wire(absent: wire::NotFound, now: Instant) -> Item {
    let expires = absent.ttl_remaining_ms.map(|ms| after_millis(now, ms));
    let entry = Entry { outcome: Outcome::NotFound, loaded: now, expires, source_version: None };
    Item { entry, metadata: metadata_from_wire(absent.metadata, absent.tags_known) }
}

/// Adds `ms` to `now`, capped to avoid overflowing the clock.
fn after_millis(now: Instant, ms: u64) -> Instant {
    const LONGEST: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
    now + Duration::from_millis(ms).min(LONGEST)
}

/// Whole milliseconds.
#[must_use]
pub fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The age that a getter's view may have now, rounded down.
#[must_use]
pub fn max_view_age_ms(wanted: &WantedKey) -> Option<u64> {
    wanted.max_view_age().map(millis)
}

#[cfg(test)]
mod tests;
