//! The connections to the processes of other members, and which process is behind each name.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use groupcache_ports::dialing::{CONNECT_TIMEOUT, Dialer, uri};
use groupcache_ports::frame_size::LARGE_FRAME_BYTES;
use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::handoff_service_client::HandoffServiceClient;
use groupcache_proto::cluster::members_service_client::MembersServiceClient;
use groupcache_proto::cluster::relay_service_client::RelayServiceClient;
use groupcache_ring::Member;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tonic::transport::{Channel, Endpoint};

use crate::metrics::PeerMetrics;
use crate::peers::breaker::Breaker;
use crate::peers::exchange::Exchange;
use crate::peers::failure_detector::FailureDetector;
use crate::peers::lane::Connector;
use crate::peers::relay::permits::RelayPermits;
use crate::peers::value_sizes::ValueSizes;
use crate::peers::{MAX_CONCURRENT_CALLS, PING_INTERVAL};

/// Maximum concurrent purges and stores to one node. They have a separate limit, because slow fetches can exhaust the
/// other.
const MAX_CONCURRENT_PURGES: usize = 256;

/// Maximum bytes of large writes in flight to one node, and of large values on the stream from it. A larger one is sent
/// alone.
pub(super) const MAX_BULK_BYTES: usize = 4 << 20;

/// Maximum large stores to one node whose values are not written yet.
const MAX_UNWRITTEN_STORES: usize = 2;

/// Processes per address that connections are kept for: the current one, and its predecessor, whose calls are
/// finishing.
const BOOTS: usize = 2;

/// Maximum size of a message from a peer: twice the maximum value size.
const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// The process and the address that a member has announced since the last snapshot.
#[derive(Clone, Debug)]
struct Hint {
    boot: u64,
    address: String,
}

/// The connections to one process of a member. They are opened lazily, and reopened after a failure.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) boot: u64,
    pub(super) client: ClusterServiceClient<Channel>,
    /// True once `client` has answered a FetchMany. The first one may take longer.
    pub(super) has_answered_many: AtomicBool,
    /// A separate connection for large values, which would delay other calls.
    pub(super) bulk: ClusterServiceClient<Channel>,
    /// It shares the connection of `client`.
    pub(super) handoff: HandoffServiceClient<Channel>,
    /// So does this one.
    pub(super) members: MembersServiceClient<Channel>,
    /// It shares the connection of `bulk`.
    pub(super) relay: RelayServiceClient<Channel>,
    pub(super) relay_permits: RelayPermits,
    pub(super) exchange: Exchange,
    pub(super) breaker: Arc<Breaker>,
    pub(super) detector: Arc<FailureDetector>,
    pub(super) call_permits: Semaphore,
    pub(super) purge_permits: Semaphore,
    pub(super) bulk_bytes: Semaphore,
    pub(super) large_fetch_bytes: Semaphore,
    pub(super) unwritten_stores: Arc<Semaphore>,
    pub(super) value_sizes: ValueSizes,
}

/// The links of one process to all others.
#[derive(Debug)]
pub(super) struct Links {
    own_boot: u64,
    dialer: Dialer,
    metrics: PeerMetrics,
    /// Only held briefly, never across an await.
    by_address: Mutex<BTreeMap<String, Vec<Arc<Link>>>>,
    hints: Mutex<HashMap<String, Hint>>,
}

impl Links {
    pub(super) fn new(own_boot: u64, dialer: Dialer, metrics: PeerMetrics) -> Self {
        Links { own_boot, dialer, metrics, by_address: Mutex::default(), hints: Mutex::default() }
    }

    /// Drops all hints, and the links to addresses that none of these members has.
    pub(super) fn retain(&self, members: &[Member]) {
        self.hints.lock().clear();
        let addresses: HashSet<&str> = members.iter().map(|member| member.address.as_str()).collect();
        self.by_address.lock().retain(|address, _| addresses.contains(address.as_str()));
    }

    pub(super) fn hint(&self, name: &str, boot: u64, address: &str) {
        self.hints.lock().insert(name.to_owned(), Hint { boot, address: address.to_owned() });
    }

    /// Passes the boot id and address that the member has announced last to `see`.
    pub(super) fn with_process<T>(&self, member: &Member, see: impl FnOnce(u64, &str) -> T) -> T {
        match self.hints.lock().get(&member.name) {
            Some(hint) => see(hint.boot, &hint.address),
            None => see(member.boot, &member.address),
        }
    }

    /// The link to a process, which is created if there is none.
    pub(super) fn to(&self, boot: u64, address: &str) -> Arc<Link> {
        let mut links = self.by_address.lock();
        let existing = links.get(address).and_then(|boots| boots.iter().find(|link| link.boot == boot));
        if let Some(link) = existing {
            return Arc::clone(link);
        }
        let link = Arc::new(Link::new(self.own_boot, boot, address, &self.dialer, &self.metrics));
        let boots = links.entry(address.to_owned()).or_default();
        boots.insert(0, Arc::clone(&link));
        boots.truncate(BOOTS);
        link
    }
}

impl Link {
    fn new(me: u64, boot: u64, address: &str, dialer: &Dialer, metrics: &PeerMetrics) -> Self {
        let channel = connect(address, dialer);
        let bulk = connect(address, dialer);
        let breaker = Arc::new(Breaker::new(me.rotate_left(32) ^ boot, metrics.clone()));
        let detector = Arc::default();
        let connector = Connector {
            address: address.to_owned(),
            dialer: dialer.clone(),
            breaker: Arc::clone(&breaker),
            detector: Arc::clone(&detector),
        };
        Link {
            boot,
            exchange: Exchange::new(&connector),
            client: cluster_client(channel.clone()),
            members: MembersServiceClient::new(channel.clone()),
            handoff: HandoffServiceClient::new(channel),
            has_answered_many: AtomicBool::new(false),
            bulk: cluster_client(bulk.clone()),
            relay: RelayServiceClient::new(bulk).max_decoding_message_size(MAX_MESSAGE_BYTES),
            relay_permits: RelayPermits::default(),
            breaker,
            detector,
            call_permits: Semaphore::new(MAX_CONCURRENT_CALLS),
            purge_permits: Semaphore::new(MAX_CONCURRENT_PURGES),
            bulk_bytes: Semaphore::new(MAX_BULK_BYTES),
            large_fetch_bytes: Semaphore::new(MAX_BULK_BYTES),
            unwritten_stores: Arc::new(Semaphore::new(MAX_UNWRITTEN_STORES)),
            value_sizes: ValueSizes::default(),
        }
    }
}

/// A connection that is opened lazily, and reopened after a failure.
pub(crate) fn connect(address: &str, dialer: &Dialer) -> Channel {
    let dialer = dialer.clone();
    let to = address.to_owned();
    let dial = move |_: http::Uri| {
        let connection = dialer.dial(&to);
        async move { connection.await.map(TokioIo::new) }
    };
    Endpoint::from(uri(address))
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_INTERVAL)
        .keep_alive_while_idle(true)
        .max_frame_size(LARGE_FRAME_BYTES)
        .connect_with_connector_lazy(tower::service_fn(dial))
}

fn cluster_client(channel: Channel) -> ClusterServiceClient<Channel> {
    ClusterServiceClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}
