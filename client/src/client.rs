//! The [`Client`] and its operations.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::cache;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

pub use crate::answer::{Answer, Lookup, Source, Value};
use crate::batcher::MAX_ANSWER_BYTES;
use crate::client::abandoned::AbandonedWrites;
use crate::client::direct_loads::DirectLoads;
use crate::client::filling::InFlightFills;
use crate::client::pending_removals::PendingRemovals;
use crate::client::repeating::RepeatTask;
use crate::client::retries::{Call, CallKind};
use crate::client::shared_gets::SharedGets;
use crate::client::undecodable::UndecodableValues;
use crate::client::write_request::WriteRequest;
use crate::config::Builder;
use crate::error::{ConnectError, Failure, RemoveError, is_loader_failure, is_not_started, root_cause};
pub use crate::getter::Loaded;
use crate::getter::{MAX_DEPTH, current_depth};
use crate::leased::LeasedCache;
pub use crate::leased::NearCacheStats;
use crate::near::NearCache;
use crate::nodes::{Connection, Nodes};
use crate::resolve::{Dns, Resolve};
pub use crate::source_view::SourceView;
use crate::source_view::ViewClock;
pub use crate::stats::ClientStats;
use crate::stats::Counters;
use crate::target::Target;
use crate::throttle::RetryThrottle;
use crate::token::Token;
use crate::trace::TraceContext;

mod abandoned;
mod direct_loads;
mod filling;
mod getting;
mod loading;
mod matching;
mod offering;
mod pending_removals;
mod read;
mod repeating;
mod retries;
mod shared_gets;
mod undecodable;
mod updating;
mod write_request;
mod writing;

pub use filling::{Expiring, FillError};
pub use groupcache_ring::etag::ETag;
pub use updating::UpdateError;

/// A server that detects the deadline before the client does responds with CANCELLED. Within this margin of the
/// client's own deadline, CANCELLED is treated as a timeout.
const DEADLINE_SLACK: Duration = Duration::from_millis(20);

/// Longer timeouts, such as `Duration::MAX`, could overflow the clock.
const MAX_DEADLINE: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// A client for one cluster.
///
/// Create one client and share it: cloning is cheap, and clones use the same connections and near cache. The
/// connections are closed when the last clone is dropped.
///
/// Every call has a deadline and fails over to another node once. A write takes effect at most once, so one
/// whose reply is lost may fail with an unknown outcome instead. See [`Builder`] for the settings and the
/// [crate documentation](crate) for an example.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
    /// Not in `inner`, which that task keeps alive for its last attempt.
    repeats: Arc<RepeatTask>,
    deadline: Duration,
    change_deadline: Duration,
    loads_when_unreachable: bool,
    min_depth: u32,
}

#[derive(Debug)]
struct Inner {
    nodes: Nodes,
    failovers: RetryThrottle,
    busy_resends: RetryThrottle,
    token: Option<Token>,
    near: Option<NearCache>,
    leased: Option<Arc<LeasedCache>>,
    shared_gets: SharedGets,
    direct_loads: DirectLoads,
    undecodable: UndecodableValues,
    missing: InFlightFills,
    abandoned: AbandonedWrites,
    pending: PendingRemovals,
    counters: Arc<Counters>,
    view_clock: ViewClock,
}

/// Options for [`Client::set`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SetOptions {
    /// The TTL of the value, capped at the group's TTL. `None` uses the group's TTL.
    pub ttl: Option<Duration>,
    /// The version of the value in the data source. The Set fails if the cache knows of a newer version.
    pub source_version: Option<u64>,
}

/// Request counters, returned by [`Client::attempts`]. A call that is retried counts as two attempts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attempts {
    /// The number of attempts sent to a node.
    pub sent: u64,
    /// The number of attempts that failed, even if the retry then succeeded.
    pub failed: u64,
    /// The number of attempts that were retries.
    pub retries: u64,
}

// These methods are defined here so that the `config` module does not depend on the client.
impl Builder {
    /// Connects to a cluster, returning as soon as one node is connected.
    ///
    /// `addresses` is a comma-separated list of `dns:///host:port`, `https://host:port` or `host:port`. The client
    /// connects to every IP address that they resolve to.
    ///
    /// # Errors
    /// Fails if an address, the TLS settings or `GROUPCACHE_TOKEN` are invalid, or if no node can be reached within the
    /// [deadline](Builder::deadline).
    pub async fn connect(self, addresses: &str) -> Result<Client, ConnectError> {
        self.connect_lazy(addresses)?.when_connected().await
    }

    /// Like [`connect`](Builder::connect), but returns at once and connects in the background. See
    /// [`Client::wait_for_any`].
    ///
    /// # Errors
    /// Fails if an address, the TLS settings or `GROUPCACHE_TOKEN` are invalid.
    ///
    /// # Panics
    /// Panics outside a Tokio runtime.
    pub fn connect_lazy(self, addresses: &str) -> Result<Client, ConnectError> {
        let targets = Target::parse_list(addresses)?;
        self.for_targets(&targets)?.start(Dns::new(targets))
    }

    /// Like [`connect`](Builder::connect), but discovers the nodes with a custom `resolver`.
    ///
    /// # Errors
    /// Fails if no node can be reached within the [deadline](Builder::deadline), if `GROUPCACHE_TOKEN` is invalid, or
    /// if TLS is enabled without a [server name](crate::tls::Tls::server_name).
    pub async fn connect_resolved(self, resolver: impl Resolve) -> Result<Client, ConnectError> {
        self.start(resolver)?.when_connected().await
    }

    fn start(mut self, resolver: impl Resolve) -> Result<Client, ConnectError> {
        if let Some(error) = &self.token_error {
            // A new variant would break exhaustive matches.
            return Err(ConnectError::NoNode(error.to_string()));
        }
        self.tls = self.tls.map(|tls| tls.with_default_name([])).transpose()?;
        let leased = self.leased_bytes.map(|bytes| Arc::new(LeasedCache::new(bytes, self.clock())));
        let nodes = Nodes::start(&self, Arc::new(resolver), leased.clone());
        Ok(Client::new(nodes, leased, &self))
    }
}

impl Client {
    /// Connects to a cluster with the default settings. See [`Builder::connect`] for the address format.
    ///
    /// # Errors
    /// Same as [`Builder::connect`].
    pub async fn connect(addresses: &str) -> Result<Client, ConnectError> {
        Client::builder().connect(addresses).await
    }

    /// Returns a [`Builder`] with the default settings.
    #[must_use]
    pub fn builder() -> Builder {
        Builder::default()
    }

    pub(crate) fn new(nodes: Nodes, leased: Option<Arc<LeasedCache>>, config: &Builder) -> Self {
        let inner = Arc::new(Inner {
            nodes,
            failovers: RetryThrottle::for_failovers(),
            busy_resends: RetryThrottle::for_busy_nodes(),
            token: config.token.clone(),
            near: config.near.map(NearCache::new),
            leased,
            shared_gets: SharedGets::new(config.shares_gets),
            direct_loads: DirectLoads::default(),
            undecodable: UndecodableValues::default(),
            missing: InFlightFills::default(),
            abandoned: AbandonedWrites::default(),
            pending: PendingRemovals::new(config.repeats_removals),
            counters: Arc::default(),
            view_clock: ViewClock(config.clock()),
        });
        Client {
            repeats: Arc::new(RepeatTask::spawn(inner.clone(), config)),
            inner,
            deadline: config.deadline,
            change_deadline: config.change_deadline,
            loads_when_unreachable: config.loads_when_unreachable,
            min_depth: 0,
        }
    }

    async fn when_connected(self) -> Result<Self, ConnectError> {
        match self.wait_for_any(self.deadline).await {
            Err(error) if !self.loads_when_unreachable => Err(error),
            _ => Ok(self),
        }
    }

    /// Returns a clone whose reads and writes have this timeout. It is cheap enough to make one for each call.
    ///
    /// With a timeout of zero, a write fails without being sent, and its removal is
    /// [repeated](Builder::repeat_failed_removals).
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Client {
        let deadline = deadline.min(MAX_DEADLINE);
        Client { deadline, change_deadline: deadline, ..self.clone() }
    }

    /// Returns a clone with its own setting for [`Builder::load_when_unreachable`].
    #[must_use]
    pub fn with_fallback(&self, enabled: bool) -> Client {
        Client { loads_when_unreachable: enabled, ..self.clone() }
    }

    /// Returns a clone for the reads that a getter makes from another task or thread. `depth` is the number of getters
    /// that wait for them: 1, or more if getters are nested.
    ///
    /// Such reads must not queue behind the calls that wait for them. A getter's own task needs no such clone.
    #[must_use]
    pub fn with_depth(&self, depth: u32) -> Client {
        Client { min_depth: depth, ..self.clone() }
    }

    fn depth(&self) -> u32 {
        current_depth().max(self.min_depth).min(MAX_DEPTH)
    }

    /// Invalidates a key on every node.
    ///
    /// Once this returns `Ok`, no node serves the old value. Update the data source first, or a concurrent Get may load
    /// the old value again.
    ///
    /// # Errors
    /// Returns [`RemoveError::Partial`] if some nodes may still serve the old value, and [`RemoveError::Call`] for
    /// other failures. The client then [repeats the removal](Builder::repeat_failed_removals).
    pub async fn remove(&self, group: &str, key: impl Into<Bytes>) -> Result<(), RemoveError> {
        self.remove_versioned(group, key, None).await
    }

    /// Like [`remove`](Client::remove), but also passes the key's new version in the data source. Values that are then
    /// loaded with a lower version, for example from a lagging database replica, are not cached.
    ///
    /// # Errors
    /// Same as [`Client::remove`].
    pub async fn remove_versioned(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        source_version: Option<u64>,
    ) -> Result<(), RemoveError> {
        let key = key.into();
        let _write = self.inner.near.as_ref().map(|near| near.start_write(std::slice::from_ref(&key)));
        let request = cache::RemoveRequest { group: group.to_owned(), key, source_version, attempt: None };
        self.write(WriteRequest::Remove(request)).await
    }

    /// Invalidates up to 1,024 keys of one group on every node.
    ///
    /// # Errors
    /// Same as [`Client::remove`].
    pub async fn remove_many(&self, group: &str, keys: Vec<Bytes>) -> Result<(), RemoveError> {
        let _write = self.inner.near.as_ref().map(|near| near.start_write(&keys));
        let request = cache::RemoveManyRequest { group: group.to_owned(), keys, attempt: None };
        self.write(WriteRequest::RemoveMany(request)).await
    }

    /// Invalidates the entries that have any of these tags, up to 1,024, on every node. Tags come from the group's
    /// loader, or from [`set_tagged`](Client::set_tagged).
    ///
    /// # Errors
    /// Same as [`Client::remove_matching`].
    pub async fn remove_tags(
        &self,
        group: &str,
        tags: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<(), RemoveError> {
        self.remove_matching(group, tags.into_iter().map(Into::into).collect(), Vec::new()).await
    }

    /// Invalidates the entries whose keys start with `prefix`, on every node.
    ///
    /// # Errors
    /// Same as [`Client::remove_matching`].
    pub async fn remove_prefix(&self, group: &str, prefix: impl Into<Bytes>) -> Result<(), RemoveError> {
        self.remove_matching(group, Vec::new(), vec![prefix.into()]).await
    }

    /// Invalidates the entries that match any of up to 1,024 tags and key prefixes, with the guarantee of
    /// [`remove`](Client::remove). It also empties this client's TTL-only near cache, which knows no tags.
    ///
    /// # Errors
    /// Same as [`Client::remove`]. It also fails for an empty tag or prefix, in a key-value group, and in a cluster
    /// that has Go processes.
    pub async fn remove_matching(
        &self,
        group: &str,
        tags: Vec<String>,
        prefixes: Vec<Bytes>,
    ) -> Result<(), RemoveError> {
        let request = cache::RemoveMatchingRequest { group: group.to_owned(), tags, prefixes };
        Ok(matching::remove(&self.inner, &request, Instant::now() + self.change_deadline).await?)
    }

    /// Stores a value and invalidates the old one on every node.
    ///
    /// The cache does not write through to the data source, so update the source first. In a read-through group, a Set
    /// that is slow or loses its reply may only invalidate the key.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn set(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        options: SetOptions,
    ) -> Result<(), RemoveError> {
        self.set_with_content_type(group, key, value, "", options).await
    }

    /// Like [`set`](Client::set), but also stores the value's media type, which HTTP callers get as `Content-Type`. An
    /// empty one is none.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn set_with_content_type(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        content_type: &str,
        options: SetOptions,
    ) -> Result<(), RemoveError> {
        self.set_tagged(group, key, value, content_type, Vec::new(), options).await
    }

    /// Like [`set_with_content_type`](Client::set_with_content_type), but also gives the value tags, by which
    /// [`remove_tags`](Client::remove_tags) invalidates it. It requires a read-through group.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn set_tagged(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        content_type: &str,
        tags: Vec<String>,
        options: SetOptions,
    ) -> Result<(), RemoveError> {
        let SetOptions { ttl, source_version } = options;
        let ttl_ms = ttl.map(millis);
        let key = key.into();
        let value = value.into();
        let _write = self.inner.near.as_ref().map(|near| near.start_write(std::slice::from_ref(&key)));
        let group = group.to_owned();
        let content_type = content_type.to_owned();
        let request = cache::SetRequest {
            group,
            key,
            value,
            ttl_ms,
            source_version,
            content_type,
            tags,
            attempt: None,
        };
        self.write(WriteRequest::Set(request)).await
    }

    /// Invalidates every key of a group on every node.
    ///
    /// # Errors
    /// Same as [`Client::remove`].
    pub async fn flush(&self, group: &str) -> Result<(), RemoveError> {
        let _write = self.inner.near.as_ref().map(NearCache::start_flush);
        let request = cache::FlushRequest { group: group.to_owned(), attempt: None };
        self.write(WriteRequest::Flush(request)).await
    }

    /// Returns the request counters of this client and its clones.
    #[must_use]
    pub fn attempts(&self) -> Attempts {
        let counters = &self.inner.counters;
        Attempts {
            sent: counters.attempts.get(),
            failed: counters.failed.get(),
            retries: counters.retries.get(),
        }
    }

    /// Returns the statistics of this client and its clones.
    #[must_use]
    pub fn stats(&self) -> ClientStats {
        let counters = &self.inner.counters;
        ClientStats {
            connections: self.addresses().len() as u64,
            retries: counters.retries.get(),
            getter_calls: counters.getter_calls.get(),
            fallbacks: counters.fallbacks.get(),
            throttled: counters.throttled.get(),
            pending_removals: self.inner.pending.len() as u64,
            lost_removals: self.inner.pending.lost(),
        }
    }

    /// Returns the statistics of the [leased near cache](Builder::leased_near_cache), or zeros if there is none.
    #[must_use]
    pub fn near_cache_stats(&self) -> NearCacheStats {
        self.inner.leased.as_deref().map(LeasedCache::stats).unwrap_or_default()
    }

    /// Disconnects this client and its clones. It releases the near cache's leases, so that no write waits for them,
    /// and waits up to the [deadline](Builder::deadline) for Gets and getters in flight.
    ///
    /// If [failed removals](Builder::repeat_failed_removals) are pending, it first tries each once more. All of this
    /// then has the [timeout for writes](Builder::change_deadline).
    ///
    /// Dropping the last clone does the same in the background, but only while the runtime keeps running.
    pub async fn close(&self) {
        let started = Instant::now();
        let time_limit = if self.inner.pending.len() > 0 { self.change_deadline } else { self.deadline };
        let _ = timeout(time_limit, self.repeats.finish()).await;
        self.inner.pending.close();
        // The lease of an unresponsive node expires by itself.
        let _ = timeout(time_limit.saturating_sub(started.elapsed()), self.inner.nodes.close()).await;
    }

    /// Waits until a node is connected.
    ///
    /// # Errors
    /// Returns [`ConnectError::NoNode`] if `timeout` elapses first.
    pub async fn wait_for_any(&self, timeout: Duration) -> Result<(), ConnectError> {
        if self.inner.nodes.wait_for_any(Instant::now() + timeout.min(MAX_DEADLINE)).await {
            Ok(())
        } else {
            Err(ConnectError::NoNode(self.inner.nodes.last_error()))
        }
    }

    /// Waits until every resolved address is connected. Returns `false` if `timeout` elapses first.
    pub async fn wait_for_all(&self, timeout: Duration) -> bool {
        self.inner.nodes.wait_for_all(Instant::now() + timeout).await
    }

    /// Returns the addresses of the currently connected nodes.
    #[must_use]
    pub fn addresses(&self) -> Vec<std::net::SocketAddr> {
        self.inner.nodes.addresses()
    }

    async fn write(&self, request: WriteRequest) -> Result<(), RemoveError> {
        writing::write(self, request).await?;
        Ok(())
    }

    /// Sends the request to the next node in round-robin order, and retries once on another if it is unavailable.
    async fn call<Q, A, F, R>(&self, time_limit: Duration, request: Q, send: F) -> Result<A, Failure>
    where
        Q: Clone,
        F: Fn(Service, Request<Q>) -> R,
        R: Future<Output = Result<Response<A>, Status>>,
    {
        let attempt = |node, deadline| self.inner.send(node, deadline, request.clone(), &send);
        let call = Call::new(&self.inner, CallKind::Write, None, Instant::now() + time_limit);
        call.run(Failure::is_unavailable, attempt).await
    }
}

type Service = CacheServiceClient<Channel>;

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Inner {
    /// Makes a unary call, bypassing the batcher.
    async fn send<Q, A, R>(
        &self,
        node: Arc<Connection>,
        deadline: Instant,
        request: Q,
        call: impl Fn(Service, Request<Q>) -> R,
    ) -> Result<A, Failure>
    where
        R: Future<Output = Result<Response<A>, Status>>,
    {
        self.send_on(&node, node.channel.clone(), deadline, request, call).await
    }

    async fn send_on<Q, A, R>(
        &self,
        node: &Connection,
        channel: Channel,
        deadline: Instant,
        request: Q,
        call: impl Fn(Service, Request<Q>) -> R,
    ) -> Result<A, Failure>
    where
        R: Future<Output = Result<Response<A>, Status>>,
    {
        let mut request = Request::new(request);
        if let Some(token) = &self.token {
            token.put_on(&mut request);
        }
        if let Some(trace) = TraceContext::current() {
            trace.put_on(&mut request);
        }
        request.set_timeout(deadline.saturating_duration_since(Instant::now()));
        let client = CacheServiceClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        let reply = tokio::select! {
            biased;
            reply = timeout_at(deadline, Box::pin(call(client, request))) => reply,
            failure = node.batcher.liveness.failure() => return Err(failure),
        };
        match reply {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(failure_from(status, deadline)),
            Err(_) => Err(Failure::Deadline),
        }
    }
}

/// Distinguishes errors returned by a node from broken connections: only a status created locally, after a transport
/// error, has a source.
fn failure_from(status: Status, deadline: Instant) -> Failure {
    if status.code() == Code::Cancelled && Instant::now() + DEADLINE_SLACK >= deadline {
        return Failure::Deadline;
    }
    match std::error::Error::source(&status) {
        Some(source) if is_not_started(source) => Failure::NotStarted(root_cause(source)),
        Some(source) => Failure::ConnectionLost(root_cause(source)),
        // Neither the client nor a node cancels calls, so the connection ended during the call.
        None if status.code() == Code::Cancelled && !is_loader_failure(&status) => {
            Failure::ConnectionLost(format!("call interrupted: {}", status.message()))
        }
        None => Failure::Status(status),
    }
}
