//! The client for calls to other nodes, over a few lazily opened streams per peer.
//!
//! A frozen node must delay its peers by milliseconds, not until their deadlines. A node therefore sends keepalives
//! during a slow fetch, and one that sends nothing is treated as unreachable.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_group::clock::Clock;
use groupcache_group::named::GroupName;
use groupcache_group::peer::{Call, PeerError, Peers, Reply, Request};
use groupcache_group::trace::{self, Headers, KeyValue, Span, SpanKind};
use groupcache_proto::cluster as wire;
use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::convert;
use groupcache_ring::{Member, Version};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, timeout_at};
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

use crate::agreement::Agreement;
use crate::metrics::PeerMetrics;
use crate::peers::breaker::Breaker;
use crate::peers::exchange::Exchange;
use crate::wire::{peer_error, span_name};
use groupcache_ports::dialing::{CONNECT_TIMEOUT, Dialer, uri};

pub mod breaker;
mod call_writer;
mod exchange;
mod failure_detector;
mod fetch;
mod framed;
mod lane;
mod many;
mod memberships;
mod requests;
mod stream_calls;

/// Ping interval, and the timeout after which an unanswered ping closes the connection. Without pings, a connection to
/// a dead node would stay open.
const PING_INTERVAL: Duration = Duration::from_secs(2);

/// The peer gets a deadline that is earlier by this much, so that its response arrives in time.
const MARGIN: Duration = Duration::from_millis(5);

/// Maximum concurrent fetches on one stream, and other calls to one node. The cluster port's limit is higher, so no
/// call queues unnoticed inside a connection.
const MAX_CONCURRENT_CALLS: usize = 1000;

/// Maximum concurrent purges and stores to one node. They have a separate limit, because slow fetches can exhaust the
/// other.
const MAX_CONCURRENT_PURGES: usize = 256;

/// Processes per address that connections are kept for: the current one, and its predecessor, whose calls are
/// finishing.
const BOOTS: usize = 2;

/// Maximum size of a message from a peer: twice the maximum value size.
const MAX_MESSAGE_BYTES: usize = 16 << 20;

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

/// The process and the address that a member has announced since the last snapshot.
#[derive(Clone, Debug)]
struct Hint {
    boot: u64,
    address: String,
}

/// The connections to one process of a member. They are opened lazily, and reopened after a failure.
#[derive(Debug)]
struct Link {
    boot: u64,
    client: ClusterServiceClient<Channel>,
    /// True once `client` has answered a FetchMany. The first one may take longer.
    has_answered_many: AtomicBool,
    /// A separate connection for large values, which would delay other calls.
    bulk: ClusterServiceClient<Channel>,
    exchange: Exchange,
    breaker: Arc<Breaker>,
    call_permits: Arc<Semaphore>,
    purge_permits: Arc<Semaphore>,
}

/// The destination of a call, and its common header fields.
struct Target {
    link: Arc<Link>,
    caller: wire::Caller,
    group: GroupName,
    version: Version,
    deadline: Instant,
}

/// Makes the calls to other nodes.
#[derive(Debug)]
pub struct TonicPeers {
    name: Arc<str>,
    boot: u64,
    dialer: Dialer,
    idle_timeout: IdleTimeout,
    versions: mpsc::Sender<PeerVersion>,
    metrics: PeerMetrics,
    /// Cached counters for successful fetches and purges, which are most of the calls.
    fetched: Counter,
    purged: Counter,
    /// The groups' clock, which entry timestamps use.
    clock: Clock,
    /// By address. Only held briefly, never across an await.
    links: Mutex<BTreeMap<String, Vec<Arc<Link>>>>,
    hints: Mutex<HashMap<String, Hint>>,
    agreement: Agreement,
}

impl TonicPeers {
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
        let (links, hints) = (Mutex::default(), Mutex::default());
        let agreement = Agreement::default();
        let [fetched, purged] = ["fetch", "purge"].map(|call| metrics.requests.with([call, "ok"]));
        TonicPeers {
            name,
            boot,
            dialer,
            idle_timeout,
            versions,
            metrics,
            fetched,
            purged,
            clock,
            links,
            hints,
            agreement,
        }
    }

    /// Whether the other nodes have the same static membership.
    #[must_use]
    pub fn agreement(&self) -> &Agreement {
        &self.agreement
    }

    /// Applies a new snapshot: drops all hints, and the connections to members that have left.
    pub fn members(&self, members: &[Member]) {
        self.hints.lock().clear();
        let addresses: HashSet<&str> = members.iter().map(|member| member.address.as_str()).collect();
        self.links.lock().retain(|address, _| addresses.contains(address.as_str()));
    }

    /// Records the current boot id and address of a member. They apply until the next snapshot.
    pub fn hint(&self, name: &str, boot: u64, address: &str) {
        self.hints.lock().insert(name.to_owned(), Hint { boot, address: address.to_owned() });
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
        match self.hints.lock().get(&member.name) {
            Some(hint) => see(hint.boot, &hint.address),
            None => see(member.boot, &member.address),
        }
    }

    fn link(&self, member: &Member) -> Arc<Link> {
        self.link_to(member.boot, &member.address)
    }

    fn link_to(&self, boot: u64, address: &str) -> Arc<Link> {
        let mut links = self.links.lock();
        let existing = links.get(address).and_then(|boots| boots.iter().find(|link| link.boot == boot));
        if let Some(link) = existing {
            return Arc::clone(link);
        }
        let link = Arc::new(Link::new(self.boot, boot, address, &self.dialer, &self.metrics));
        let boots = links.entry(address.to_owned()).or_default();
        boots.insert(0, Arc::clone(&link));
        boots.truncate(BOOTS);
        link
    }

    /// The caller header for any process of the peer. If both nodes have restarted, neither knows the other's boot id.
    fn caller_for_any_process(&self, peer: &Member, version: Version) -> wire::Caller {
        wire::Caller { expected_boot: 0, ..self.caller(peer, version) }
    }

    fn caller(&self, peer: &Member, version: Version) -> wire::Caller {
        let Headers { parent: traceparent, state: tracestate } = Headers::current();
        wire::Caller {
            known_as: 0,
            content: self.agreement.number(),
            node: self.name.to_string(),
            boot: self.boot,
            version: Some(convert::version_to_wire(version)),
            expected_boot: peer.boot,
            expected_node: peer.name.clone(),
            traceparent,
            tracestate,
        }
    }

    /// Reports the version in a response if it is newer than that of the call.
    fn report_version(&self, to: &Target, version: Version) {
        if version > to.version {
            // A full queue is fine: every later response reports the version again.
            let _ =
                self.versions.try_send(PeerVersion { node: Arc::from(&*to.caller.expected_node), version });
        }
    }

    fn count<T>(&self, call: &'static str, answer: &Result<T, PeerError>) {
        self.metrics.requests.with([call, code(answer)]).inc();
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

impl Peers for TonicPeers {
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
}

impl TonicPeers {
    fn start_call<'a>(&'a self, peer: &'a Member, call: Call) -> BoxFuture<'a, Result<Reply, PeerError>> {
        let Call { group, version, deadline, request } = call;
        let link = self.with_process(peer, |boot, address| self.link_to(boot, address));
        let caller = wire::Caller {
            known_as: group.known_as(),
            expected_boot: link.boot,
            ..self.caller(peer, version)
        };
        let to = Target { link, caller, group, version, deadline };
        match request {
            // Fetches are most of the calls, so they get their own small future.
            Request::Fetch(request) => Box::pin(self.fetch(to, request)),
            request => Box::pin(async move {
                let (label, is_purge) = (request.label(), matches!(request, Request::Purge(_)));
                let reply = self.send(&to, request).await;
                if is_purge && reply.is_ok() {
                    self.purged.inc();
                } else {
                    self.count(label, &reply);
                }
                reply
            }),
        }
    }
}

impl Link {
    fn new(me: u64, boot: u64, address: &str, dialer: &Dialer, metrics: &PeerMetrics) -> Self {
        let client = connect(address, dialer);
        let breaker = Arc::new(Breaker::new(me.rotate_left(32) ^ boot, metrics.clone()));
        Link {
            boot,
            exchange: Exchange::new(&client, address, dialer, &breaker),
            client,
            has_answered_many: AtomicBool::new(false),
            bulk: connect(address, dialer),
            breaker,
            call_permits: Arc::new(Semaphore::new(MAX_CONCURRENT_CALLS)),
            purge_permits: Arc::new(Semaphore::new(MAX_CONCURRENT_PURGES)),
        }
    }
}

/// A connection that is opened lazily, and reopened after a failure.
fn connect(address: &str, dialer: &Dialer) -> ClusterServiceClient<Channel> {
    let (dialer, to) = (dialer.clone(), address.to_owned());
    let dial = move |_: http::Uri| {
        let connection = dialer.dial(&to);
        async move { connection.await.map(TokioIo::new) }
    };
    let channel = Endpoint::from(uri(address))
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_INTERVAL)
        .keep_alive_while_idle(true)
        .connect_with_connector_lazy(tower::service_fn(dial));
    ClusterServiceClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

/// Waits for a permit to call a node. The wait does not count toward the idle timeout.
async fn acquire(permits: &Arc<Semaphore>, deadline: Instant) -> Result<OwnedSemaphorePermit, PeerError> {
    let permit = timeout_at(deadline, Arc::clone(permits).acquire_owned()).await;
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
