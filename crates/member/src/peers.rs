//! The client for calls to other nodes, over a few lazily opened streams per peer.
//!
//! A frozen node must delay its peers by milliseconds, not until their deadlines. A node therefore sends keepalives
//! during a slow fetch, and one that sends nothing is treated as unreachable.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_cluster::caller::{TokenError, TokenRequest};
use groupcache_cluster::clock::Clock;
use groupcache_cluster::peer::{
    Call, FetchOutcome, KeyValueAnswer, PeerAnswer, PeerError, Peers, RelayRequest, Reply, Request,
};
use groupcache_cluster::trace::{self, Headers, KeyValue, Span, SpanKind};
use groupcache_group::handoff::{Page, PageRequest};
use groupcache_memory::account::MemoryAccount;
use groupcache_ports::dialing::Dialer;
use groupcache_proto::cluster::{self as wire, SignedSnapshot};
use groupcache_ring::{Member, Version};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::{Instant, timeout_at};
use tonic::{Response, Status};

use crate::agreement::Agreement;
use crate::metrics::PeerMetrics;
use crate::peers::links::{Link, Links};
use crate::peers::target::{LocalNode, Target};
use crate::wire::invalidation::PurgeCall;
use crate::wire::{peer_error, span_name};

pub mod breaker;
mod cached;
mod call_writer;
mod exchange;
mod failure_detector;
mod fetch;
mod framed;
mod handoff;
mod key_value;
mod lane;
pub(crate) mod links;
mod many;
mod member_lists;
mod relay;
mod requests;
mod stream_calls;
mod stream_error;
mod target;
mod value_sizes;

/// Ping interval, and the timeout after which an unanswered ping closes the connection. Without pings, a connection to
/// a dead node would stay open.
const PING_INTERVAL: Duration = Duration::from_secs(2);

/// The peer gets a deadline that is earlier by this much, so that its response arrives in time.
const MARGIN: Duration = Duration::from_millis(5);

/// Maximum concurrent fetches on one stream, and other calls to one node. The cluster port's limit is higher, so no
/// call queues unnoticed inside a connection.
const MAX_CONCURRENT_CALLS: usize = 1000;

/// Timeouts for a peer that sends nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdleTimeout {
    /// Timeout for the response or the first keepalive.
    pub first: Duration,
    /// Timeout after a keepalive. Nodes send one every second.
    pub next: Duration,
}

impl Default for IdleTimeout {
    fn default() -> Self {
        IdleTimeout { first: Duration::from_millis(150), next: Duration::from_millis(1500) }
    }
}

/// A membership version seen from a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerVersion {
    /// The node's name.
    pub node: Arc<str>,
    /// The version it has adopted.
    pub version: Version,
}

/// Makes the calls to other nodes.
#[derive(Debug)]
pub struct PeerClient {
    local: LocalNode,
    links: Links,
    /// Cached counters for the successful calls of the most frequent kinds.
    fetched: Counter,
    purged: Counter,
    key_value_sent: Counter,
}

impl PeerClient {
    /// Creates a client that calls as process `boot` of the node `name`, using `dialer`. Versions seen from peers are
    /// sent to `versions`. `clock` is the groups' clock.
    #[must_use]
    pub fn new(
        name: Arc<str>,
        boot: u64,
        dialer: Dialer,
        idle_timeout: IdleTimeout,
        versions: mpsc::Sender<PeerVersion>,
        metrics: PeerMetrics,
        clock: Clock,
    ) -> Self {
        let [fetched, purged, key_value_sent] =
            ["fetch", "purge", "key_value"].map(|call| metrics.requests.with([call, "ok"]));
        let links = Links::new(boot, dialer, metrics.clone());
        let agreement = Agreement::default();
        let memory = MemoryAccount::unlimited();
        let local = LocalNode { name, boot, idle_timeout, versions, metrics, clock, agreement, memory };
        PeerClient { local, links, fetched, purged, key_value_sent }
    }

    /// Charges what calls keep in memory to this account.
    #[must_use]
    pub fn with_memory(mut self, memory: MemoryAccount) -> Self {
        self.local.memory = memory;
        self
    }

    /// Whether the other nodes have the same static membership.
    #[must_use]
    pub fn agreement(&self) -> &Agreement {
        &self.local.agreement
    }

    /// Applies a new snapshot: drops all hints, and the connections to members that have left.
    pub fn members(&self, members: &[Member]) {
        self.links.retain(members);
    }

    /// Records the current boot id and address of a member. They apply until the next snapshot.
    pub fn hint(&self, name: &str, boot: u64, address: &str) {
        self.links.hint(name, boot, address);
    }

    /// The member with the boot id and address that it has announced last.
    pub fn current<'a>(&self, member: &'a Member) -> Cow<'a, Member> {
        self.with_process(member, |boot, address| match (boot, address) == (member.boot, &member.address) {
            true => Cow::Borrowed(member),
            false => Cow::Owned(Member { boot, address: address.to_owned(), ..member.clone() }),
        })
    }

    /// Passes the same boot id and address to `see` without copying them, for use on the hot path.
    pub fn with_process<T>(&self, member: &Member, see: impl FnOnce(u64, &str) -> T) -> T {
        self.links.with_process(member, see)
    }

    fn link_to(&self, peer: &Member) -> Arc<Link> {
        self.links.with_process(peer, |boot, address| self.links.to(boot, address))
    }

    /// Splits a call into its destination and its request.
    fn target<'a, R>(&'a self, peer: &'a Member, call: Call<R>) -> (Target<'a>, R) {
        let Call { group, version, deadline, request } = call;
        let link = self.link_to(peer);
        let to = Target {
            local: &self.local,
            link,
            peer: &peer.name,
            group,
            version,
            deadline,
            trace: Headers::current(),
        };
        (to, request)
    }

    fn start_call<'a>(&'a self, peer: &'a Member, call: Call) -> BoxFuture<'a, Result<Reply, PeerError>> {
        let (to, request) = self.target(peer, call);
        match request {
            // The most frequent calls get small futures of their own.
            Request::Fetch(request) => Box::pin(async move {
                let reply = fetch::fetch(&to, &request).await;
                if reply.is_ok() {
                    self.fetched.inc();
                } else {
                    self.local.count("fetch", &reply);
                }
                reply
            }),
            Request::KeyValue(request) => Box::pin(async move {
                let reply = key_value::send(&to, &request).await;
                match &reply {
                    Ok(Reply {
                        answer:
                            PeerAnswer::KeyValue(KeyValueAnswer::NotConnected | KeyValueAnswer::NotRunning),
                        ..
                    }) => {
                        self.local.metrics.requests.with(["key_value", "unreachable"]).inc();
                    }
                    Ok(_) => {
                        self.key_value_sent.inc();
                    }
                    Err(_) => self.local.count("key_value", &reply),
                }
                reply
            }),
            Request::Purge(request) => Box::pin(async move {
                let reply = requests::purge(&to, &PurgeCall::Purge(request)).await;
                if reply.is_ok() {
                    self.purged.inc();
                } else {
                    self.local.count("purge", &reply);
                }
                reply
            }),
            request => Box::pin(async move {
                let label = request.label();
                let reply = requests::send(&to, request).await;
                self.local.count(label, &reply);
                reply
            }),
        }
    }

    /// The current snapshot at a peer.
    ///
    /// # Errors
    /// If it cannot be reached before `until`.
    pub async fn snapshot(&self, peer: &Member, until: Instant) -> Result<Option<SignedSnapshot>, PeerError> {
        let peer = self.current(peer);
        let mut client = self.links.to(peer.boot, &peer.address).client.clone();
        let caller = Some(self.local.caller(&peer.name, Version::PROVISIONAL));
        let call = client.fetch_snapshot(wire::FetchSnapshotRequest { caller });
        let answer = call_result(timeout_at(until, call).await);
        self.local.count("snapshot", &answer);
        Ok(answer?.into_inner().snapshot)
    }

    /// The name and the boot id of the process at the address of `peer`.
    ///
    /// # Errors
    /// If none answers before `until`.
    pub async fn process_at(&self, peer: &Member, until: Instant) -> Result<(String, u64), PeerError> {
        let mut client = self.links.to(peer.boot, &peer.address).client.clone();
        let answer = call_result(timeout_at(until, client.describe(wire::DescribeRequest {})).await);
        self.local.count("describe", &answer);
        let process = answer?.into_inner();
        Ok((process.node, process.boot))
    }

    /// Tells a peer this process's boot id and address, and whether it drains.
    ///
    /// # Errors
    /// If it cannot be reached before `until`.
    pub async fn announce(
        &self,
        peer: &Member,
        version: Version,
        announce: wire::AnnounceRequest,
        until: Instant,
    ) -> Result<(), PeerError> {
        let peer = self.current(peer);
        let mut client = self.links.to(peer.boot, &peer.address).client.clone();
        let caller = Some(self.local.caller(&peer.name, version));
        let call = client.announce(wire::AnnounceRequest { caller, ..announce });
        let answer = call_result(timeout_at(until, call).await);
        self.local.count("announce", &answer);
        self.local.agreement.learn(&peer.name, &answer);
        answer.map(|_| ())
    }

    /// Asks a process to follow this one.
    ///
    /// # Errors
    /// If it cannot be reached before `until`, or was not started with `--join`.
    pub async fn follow(
        &self,
        peer: &Member,
        request: wire::FollowRequest,
        until: Instant,
    ) -> Result<wire::FollowResponse, PeerError> {
        let mut client = self.links.to(peer.boot, &peer.address).client.clone();
        let caller = Some(self.local.caller(&peer.name, Version::PROVISIONAL));
        let answer =
            call_result(timeout_at(until, client.follow(wire::FollowRequest { caller, ..request })).await);
        self.local.count("follow", &answer);
        answer.map(Response::into_inner)
    }
}

/// The label for the result of a call to an owner of keys.
pub fn code<T>(answer: &Result<T, PeerError>) -> &'static str {
    match answer {
        Ok(_) => "ok",
        Err(PeerError::Unreachable(_)) => "unreachable",
        Err(PeerError::Refused(_)) => "refused",
        Err(PeerError::DeadlineExceeded) => "deadline",
    }
}

impl Peers for PeerClient {
    fn call<'a>(&'a self, peer: &'a Member, call: Call) -> BoxFuture<'a, Result<Reply, PeerError>> {
        let span = Span::start(SpanKind::Client, || span_name(&call.request));
        if !span.is_in_trace() {
            return self.start_call(peer, call);
        }
        span.note(|| {
            [
                KeyValue::new("groupcache.peer", peer.name.clone()),
                KeyValue::new(trace::GROUP, call.group.to_string()),
            ]
        });
        Box::pin(async move {
            let reply = span.around(async { self.start_call(peer, call).await }).await;
            span.note_result(&reply);
            reply
        })
    }

    fn relay<'a>(
        &'a self,
        peer: &'a Member,
        call: Call<RelayRequest>,
    ) -> BoxFuture<'a, Result<Vec<FetchOutcome>, PeerError>> {
        let (to, request) = self.target(peer, call);
        Box::pin(async move { relay::fetch_or_relay(&to, request).await })
    }

    fn forward_token<'a>(
        &'a self,
        peer: &'a Member,
        call: Call<TokenRequest>,
    ) -> BoxFuture<'a, Result<(), TokenError>> {
        let (to, load) = self.target(peer, call);
        Box::pin(async move { relay::forward_token(&to, load).await })
    }

    fn timeout_extension(&self, peer: &Member) -> Duration {
        self.link_to(peer).detector.extension()
    }

    fn list_page<'a>(
        &'a self,
        peer: &'a Member,
        call: Call<PageRequest>,
    ) -> BoxFuture<'a, Result<Page, PeerError>> {
        let link = self.link_to(peer);
        Box::pin(async move { handoff::list_page(&self.local, &link, &peer.name, call).await })
    }
}

/// Waits for a permit to call a node. The wait does not count toward the idle timeout.
async fn acquire(permits: &Semaphore, deadline: Instant) -> Result<SemaphorePermit<'_>, PeerError> {
    if let Ok(permit) = permits.try_acquire() {
        return Ok(permit);
    }
    // Boxed, because the wait is rare, and its timer would make the future of every call larger.
    let permit = Box::pin(timeout_at(deadline, permits.acquire())).await;
    permit.ok().and_then(Result::ok).ok_or(PeerError::DeadlineExceeded)
}

fn call_result<T>(
    answer: Result<Result<Response<T>, Status>, tokio::time::error::Elapsed>,
) -> Result<Response<T>, PeerError> {
    match answer {
        Ok(answer) => answer.map_err(|status| peer_error(&status)),
        Err(_) => Err(PeerError::DeadlineExceeded),
    }
}
