//! The peer protocol: requests, responses, and the interface that sends them.
//!
//! A new request needs a line in `requests!`, a branch in `Groups::answer`, and a conversion to wire messages.
//!
//! Internal: shared between this project's crates, with no stable API.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_ring::{Member, Version};
use groupcache_store::metadata::Item;
use groupcache_store::value::Entry;
use thiserror::Error;
use tokio::time::{Instant, timeout_at};

use crate::answer::Answer;
use crate::caller::{TokenError, TokenRequest};
use crate::handoff::{Page, PageRequest};
use crate::named::GroupName;

mod clients;
mod requests;

pub use clients::{KeyPositions, LeaseSecret, Resume};
pub use requests::{
    Absent, ClientCopies, ClientCopiesRequest, FenceRequest, FetchCachedRequest, FetchManyRequest,
    FetchOptions, FetchOutcome, FetchRequest, HeartbeatOutcome, HeartbeatReply, HeartbeatRequest,
    KeyValueAnswer, KeyValueRequest, LogCursor, LogPage, LoggedPurge, PeekManyRequest, PeekRequest, PurgeAck,
    PurgeOutcome, PurgeReport, PurgeRequest, PurgeRound, PurgeTarget, RelayRequest, RemoveId, StoreRequest,
};

/// Declares each request with the type of its answer, and its name in metrics.
macro_rules! requests {
    ($($(#[$doc:meta])* $name:ident($request:ty) -> $answer:ty, $label:literal;)*) => {
        /// A request of one node to another.
        #[derive(Clone, Debug)]
        pub enum Request { $($(#[$doc])* $name($request),)* }

        /// The answer to the [`Request`] of the same name.
        #[derive(Clone, Debug)]
        pub enum PeerAnswer { $($(#[$doc])* $name($answer),)* }

        impl Request {
            /// The name of the request in metrics.
            #[must_use]
            pub fn label(&self) -> &'static str {
                match self { $(Request::$name(_) => $label,)* }
            }
        }

        $(impl Ask for $request {
            type Answer = $answer;

            fn into_request(self) -> Request {
                Request::$name(self)
            }

            fn answer(answer: PeerAnswer) -> Option<$answer> {
                if let PeerAnswer::$name(answer) = answer { Some(answer) } else { None }
            }

            fn into_answer(answer: $answer) -> PeerAnswer {
                PeerAnswer::$name(answer)
            }
        })*
    };
}

requests! {
    /// Fetches a key from its owner. Fails early if the owner is unresponsive.
    Fetch(FetchRequest) -> FetchOutcome, "fetch";
    /// Several keys, from their owner. The answer has the outcomes of the first keys, in their order, at least one; if
    /// it was full, the sender asks again for the rest.
    FetchMany(FetchManyRequest) -> Vec<FetchOutcome>, "fetch_many";
    /// The hits among several keys, in their order. The receiver answers at once and loads nothing. There are fewer
    /// answers than keys if their values exceed the limit, or if the receiver cannot serve them now.
    FetchCached(FetchCachedRequest) -> Vec<Option<Answer>>, "fetch_cached";
    /// Drops keys and opens their windows.
    Purge(PurgeRequest) -> PurgeAck, "purge";
    /// Asks whether clients still have copies of what a Remove has purged (N4). It changes nothing.
    ClientCopies(ClientCopiesRequest) -> ClientCopies, "purge";
    /// Ends the lease of a client that has asked the sender to resume it (N12).
    ReleaseLease(Resume) -> (), "purge";
    /// Stores a value that a client Set at the key's owner. False if a later Remove or Set has won.
    Store(StoreRequest) -> bool, "store";
    /// A key's entry in the receiver's main cache, if it has one and may serve it.
    Peek(PeekRequest) -> Option<Item>, "peek";
    /// The values of several keys in the receiver's main cache, in their order. If not all fit into one answer, there
    /// are fewer entries than keys, but at least one, and the sender asks again for the rest.
    PeekMany(PeekManyRequest) -> Vec<Option<Item>>, "peek_many";
    /// A heartbeat, which asks a voter to renew the sender's read lease.
    Heartbeat(HeartbeatRequest) -> HeartbeatReply, "beat";
    /// Asks a voter to fence or unfence nodes for a Remove. The response is how long its last renewal to any of the
    /// nodes may still be valid.
    Fence(FenceRequest) -> Duration, "bar";
    /// A message of a key-value group.
    KeyValue(KeyValueRequest) -> KeyValueAnswer, "key_value";
}

impl Request {
    /// True if the sender acts as a member: it coordinates a write or requests a lease. Another process with that
    /// member's name may only read.
    #[must_use]
    pub fn is_of_member(&self) -> bool {
        matches!(
            self,
            Request::Purge(_)
                | Request::ClientCopies(_)
                | Request::Heartbeat(_)
                | Request::Fence(_)
                | Request::KeyValue(_)
        )
    }

    /// The entries in the request. Their times are by the sender's clock.
    pub fn entries_mut(&mut self) -> Vec<&mut Entry> {
        match self {
            Request::Store(StoreRequest { entry, .. }) => vec![&mut entry.entry],
            _ => Vec::new(),
        }
    }
}

impl PeerAnswer {
    /// The entries in the answer. Their times are by the sender's clock.
    pub fn entries_mut(&mut self) -> Vec<&mut Entry> {
        match self {
            PeerAnswer::Fetch(outcome) => outcome.entry_mut().into_iter().collect(),
            PeerAnswer::FetchMany(outcomes) => {
                outcomes.iter_mut().filter_map(FetchOutcome::entry_mut).collect()
            }
            PeerAnswer::FetchCached(hits) => hits.iter_mut().flatten().map(|hit| &mut hit.entry).collect(),
            PeerAnswer::Peek(entry) => entry.iter_mut().map(|item| &mut item.entry).collect(),
            PeerAnswer::PeekMany(entries) => {
                entries.iter_mut().flatten().map(|item| &mut item.entry).collect()
            }
            _ => Vec::new(),
        }
    }
}

/// Connects the type of a request with that of its answer.
pub trait Ask {
    /// The answer to such a request.
    type Answer;

    /// Wraps the request in the [`Request`] enum.
    fn into_request(self) -> Request;

    /// The answer to such a request; `None` if it is the answer to another one.
    fn answer(answer: PeerAnswer) -> Option<Self::Answer>;

    /// Wraps the response in the [`PeerAnswer`] enum.
    fn into_answer(answer: Self::Answer) -> PeerAnswer;
}

impl Ask for Request {
    type Answer = PeerAnswer;

    fn into_request(self) -> Request {
        self
    }

    fn answer(answer: PeerAnswer) -> Option<PeerAnswer> {
        Some(answer)
    }

    fn into_answer(answer: PeerAnswer) -> PeerAnswer {
        answer
    }
}

/// One process of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process<'a> {
    /// The node's name.
    pub node: &'a str,
    /// The random id of the process; 0 if it is unknown.
    pub boot: u64,
}

impl<'a, N: AsRef<str> + ?Sized> From<&'a N> for Process<'a> {
    fn from(node: &'a N) -> Self {
        Process { node: node.as_ref(), boot: 0 }
    }
}

/// A request to a peer, with the fields that all requests share.
#[derive(Clone, Debug)]
pub struct Call<R = Request> {
    /// The group's name; empty if the request is about no group.
    pub group: GroupName,
    /// The version that the sender has adopted.
    pub version: Version,
    /// The deadline of the call.
    pub deadline: Instant,
    /// The request.
    pub request: R,
}

/// The answer to a [`Call`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply<A = PeerAnswer> {
    /// The version that the peer has adopted.
    pub version: Version,
    /// The answer.
    pub answer: A,
}

/// Sends calls to other nodes. `Groups::answer` answers them there.
///
/// Every call must end by its deadline, because callers set no timer of their own. An implementation that has no timers
/// uses [`with_deadline`].
pub trait Peers: Send + Sync + 'static {
    /// Sends a call to `peer`, and returns its answer. It never retries and never forwards.
    fn call<'a>(&'a self, peer: &'a Member, call: Call) -> BoxFuture<'a, Result<Reply, PeerError>>;

    /// Asks `peer` for a page of a handoff, in the same way.
    fn list_page<'a>(
        &'a self,
        peer: &'a Member,
        call: Call<PageRequest>,
    ) -> BoxFuture<'a, Result<Page, PeerError>> {
        let _ = call;
        let why = format!("this process cannot ask {} for its keys", peer.name);
        Box::pin(std::future::ready(Err(PeerError::Refused(why.into()))))
    }

    /// Like [`Request::FetchMany`], but `peer` may have this node's clients load the keys.
    fn relay<'a>(
        &'a self,
        peer: &'a Member,
        call: Call<RelayRequest>,
    ) -> BoxFuture<'a, Result<Vec<FetchOutcome>, PeerError>> {
        let _ = call;
        let why = format!("this process cannot relay loads of {}", peer.name);
        Box::pin(std::future::ready(Err(PeerError::Refused(why.into()))))
    }

    /// Gives the result or the renewal for a load token to `peer`, which has issued it.
    fn forward_token<'a>(
        &'a self,
        peer: &'a Member,
        call: Call<TokenRequest>,
    ) -> BoxFuture<'a, Result<(), TokenError>> {
        let _ = (peer, call);
        Box::pin(std::future::ready(Err(TokenError::IssuerUnreachable)))
    }

    /// How much longer than usual a call to `peer` may take, because it or this node is short of CPU.
    fn timeout_extension(&self, peer: &Member) -> Duration {
        let _ = peer;
        Duration::ZERO
    }
}

impl dyn Peers {
    /// Sends a call to `peer`, and returns the answer that belongs to its request.
    ///
    /// # Errors
    /// See [`PeerError`].
    pub fn ask<'a, R: Ask>(
        &'a self,
        peer: &'a Member,
        call: Call<R>,
    ) -> impl Future<Output = Result<Reply<R::Answer>, PeerError>> {
        let Call { group, version, deadline, request } = call;
        let reply = self.call(peer, Call { group, version, deadline, request: request.into_request() });
        // It holds only the box of the call: the futures of flights, which contain it, are moved when they start.
        async {
            let Reply { version, answer } = reply.await?;
            let answer = R::answer(answer);
            let answer = answer.ok_or_else(|| PeerError::Refused("unexpected type of response".into()))?;
            Ok(Reply { version, answer })
        }
    }
}

/// Ends a call at its deadline.
pub fn with_deadline<'a, T>(
    deadline: Instant,
    call: impl Future<Output = Result<T, PeerError>> + Send + 'a,
) -> BoxFuture<'a, Result<T, PeerError>> {
    Box::pin(async move { timeout_at(deadline, call).await.unwrap_or(Err(PeerError::DeadlineExceeded)) })
}

/// Why a peer call failed. Callers react differently to each variant.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PeerError {
    /// No connection, a reset or an idle timeout. The caller tries the second owner.
    #[error("{0}")]
    Unreachable(Arc<str>),
    /// The peer is alive, but rejects the request: another process has its address, or it does not support the call.
    #[error("{0}")]
    Refused(Arc<str>),
    /// The peer is alive, but did not answer before the deadline.
    #[error("no answer before the deadline")]
    DeadlineExceeded,
}

/// The [`Peers`] of a standalone process, which has none.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl Peers for NoPeers {
    fn call<'a>(&'a self, peer: &'a Member, _: Call) -> BoxFuture<'a, Result<Reply, PeerError>> {
        let why = format!("this process cannot call {}", peer.name);
        Box::pin(std::future::ready(Err(PeerError::Unreachable(why.into()))))
    }
}
