//! The calls of an application, each with a deadline and at most one retry at another node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::cache;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use tokio::time::{Instant, timeout_at};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

pub use crate::answer::{Answer, Source, Value};
use crate::batcher::MAX_ANSWER_BYTES;
use crate::client::filling::MissingValues;
use crate::config::{Builder, MAX_ATTEMPTS};
use crate::error::{ConnectError, Failure, RemoveError, is_loader_failure, root_cause};
use crate::near::NearCache;
use crate::nodes::{Connection, Nodes};
use crate::resolve::{Dns, Resolve};
use crate::target::Target;
use crate::throttle::RetryThrottle;
use crate::token::Token;

mod filling;
mod getting;
mod updating;

pub use filling::{Expiring, FillError};
pub use groupcache_ring::etag::ETag;
pub use updating::UpdateError;

/// A server that notices the deadline before the client does sends CANCELLED. This close to the client's own deadline,
/// CANCELLED counts as the deadline.
const DEADLINE_SLACK: Duration = Duration::from_millis(20);

/// A client of one cluster. Cheap to clone; clones share the connections.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    nodes: Nodes,
    deadline: Duration,
    change_deadline: Duration,
    throttle: RetryThrottle,
    token: Option<Token>,
    near: Option<NearCache>,
    missing: MissingValues,
    attempts: AtomicU64,
    failed: AtomicU64,
    retries: AtomicU64,
}

/// Options for storing a value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SetOptions {
    /// How long the value may be used, if that is shorter than the group's ttl; `None`: the group's ttl.
    pub ttl: Option<Duration>,
    /// The source's version of the value.
    pub source_version: Option<u64>,
}

/// The name of [`SetOptions`] in earlier releases.
pub type Storing = SetOptions;

/// Counters of attempts. They include failed attempts of calls that succeeded after a retry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attempts {
    /// Calls sent to a node.
    pub sent: u64,
    /// Attempts that failed, for any reason.
    pub failed: u64,
    /// Attempts that followed a failed attempt of the same call.
    pub retries: u64,
}

// These methods are here, where a client is created, so that the settings do not depend on the client.
impl Builder {
    /// Resolves `addresses` (`dns:///host:port`, `https://host:port` or `host:port`, separated by commas) and waits for
    /// the first connection.
    ///
    /// # Errors
    /// If an address is malformed, or if no node is connected when the deadline passes.
    pub async fn connect(self, addresses: &str) -> Result<Client, ConnectError> {
        let targets: Vec<Target> =
            addresses.split(',').map(|address| address.trim().parse()).collect::<Result<_, _>>()?;
        self.for_targets(&targets)?.connect_resolved(Dns::new(targets)).await
    }

    /// The same with the addresses of a `resolver`.
    ///
    /// # Errors
    /// If no node is connected when the deadline passes, or if TLS is turned on and the nodes have no name.
    pub async fn connect_resolved(mut self, resolver: impl Resolve) -> Result<Client, ConnectError> {
        self.tls = self.tls.map(|tls| tls.with_default_name([])).transpose()?;
        let nodes = Nodes::start(&self, Arc::new(resolver));
        let deadline = Instant::now() + self.deadline;
        if nodes.wait_for_any(deadline).await {
            Ok(Client::new(nodes, &self))
        } else {
            Err(ConnectError::NoNode(nodes.last_error()))
        }
    }
}

impl Client {
    /// Connects with the default settings; see [`Builder::connect`].
    ///
    /// # Errors
    /// As [`Builder::connect`].
    pub async fn connect(addresses: &str) -> Result<Client, ConnectError> {
        Client::builder().connect(addresses).await
    }

    /// The settings, for changes before connecting.
    #[must_use]
    pub fn builder() -> Builder {
        Builder::default()
    }

    pub(crate) fn new(nodes: Nodes, config: &Builder) -> Self {
        let inner = Inner {
            nodes,
            deadline: config.deadline,
            change_deadline: config.change_deadline,
            throttle: RetryThrottle::default(),
            token: config.token.clone(),
            near: config.near.map(NearCache::new),
            missing: MissingValues::default(),
            attempts: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            retries: AtomicU64::new(0),
        };
        Client { inner: Arc::new(inner) }
    }

    /// Removes one key from every node. After success no Get returns an older value.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn remove(&self, group: &str, key: impl Into<Bytes>) -> Result<(), RemoveError> {
        self.remove_versioned(group, key, None).await
    }

    /// The same with the source's version: values that are loaded with a lower version are not kept.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn remove_versioned(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        source_version: Option<u64>,
    ) -> Result<(), RemoveError> {
        let key = key.into();
        let _change = self.inner.near.as_ref().map(|near| near.start_change(std::slice::from_ref(&key)));
        let request = cache::RemoveRequest { group: group.to_owned(), key, source_version };
        let call = |mut client: Service, request| async move { client.remove(request).await };
        self.call(self.inner.change_deadline, request, call).await?;
        Ok(())
    }

    /// Removes up to 1024 keys of one group from every node.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn remove_many(&self, group: &str, keys: Vec<Bytes>) -> Result<(), RemoveError> {
        let _change = self.inner.near.as_ref().map(|near| near.start_change(&keys));
        let request = cache::RemoveManyRequest { group: group.to_owned(), keys };
        let call = |mut client: Service, request| async move { client.remove_many(request).await };
        self.call(self.inner.change_deadline, request, call).await?;
        Ok(())
    }

    /// Stores a value in the cache, and replaces it at every node. Change the source first: the cache does not write to
    /// it.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn set(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        storing: SetOptions,
    ) -> Result<(), RemoveError> {
        let SetOptions { ttl, source_version } = storing;
        let ttl_ms = ttl.map(millis);
        let (key, value) = (key.into(), value.into());
        let _change = self.inner.near.as_ref().map(|near| near.start_change(std::slice::from_ref(&key)));
        let request = cache::SetRequest { group: group.to_owned(), key, value, ttl_ms, source_version };
        let call = |mut client: Service, request| async move { client.set(request).await };
        self.call(self.inner.change_deadline, request, call).await?;
        Ok(())
    }

    /// Removes every key of a group from every node.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn flush(&self, group: &str) -> Result<(), RemoveError> {
        let _change = self.inner.near.as_ref().map(NearCache::start_flush);
        let request = cache::FlushRequest { group: group.to_owned() };
        let call = |mut client: Service, request| async move { client.flush(request).await };
        self.call(self.inner.change_deadline, request, call).await?;
        Ok(())
    }

    /// The counters of attempts so far.
    #[must_use]
    pub fn attempts(&self) -> Attempts {
        Attempts {
            sent: self.inner.attempts.load(Ordering::Relaxed),
            failed: self.inner.failed.load(Ordering::Relaxed),
            retries: self.inner.retries.load(Ordering::Relaxed),
        }
    }

    /// Waits until every address behind the name is connected; returns false if `timeout` ends first.
    pub async fn wait_for_all(&self, timeout: Duration) -> bool {
        self.inner.nodes.wait_for_all(Instant::now() + timeout).await
    }

    /// The addresses of the nodes that are connected now.
    #[must_use]
    pub fn addresses(&self) -> Vec<std::net::SocketAddr> {
        self.inner.nodes.addresses()
    }

    /// Sends the request to the next node. If that node is unavailable, sends it once more to another one.
    async fn call<Q, A, F, R>(&self, time_limit: Duration, request: Q, send: F) -> Result<A, Failure>
    where
        Q: Clone,
        F: Fn(Service, Request<Q>) -> R,
        R: Future<Output = Result<Response<A>, Status>>,
    {
        let attempt = |node: Arc<Connection>, deadline| {
            self.inner.send(node.channel.clone(), deadline, request.clone(), &send)
        };
        self.try_nodes(time_limit, None, Failure::is_unavailable, attempt).await
    }

    /// Asks the owner of the `key`, or the next node in turn. After a failure that `is_repeatable`, asks another one.
    async fn try_nodes<A, F, R>(
        &self,
        time_limit: Duration,
        key: Option<&[u8]>,
        is_repeatable: fn(&Failure) -> bool,
        attempt: F,
    ) -> Result<A, Failure>
    where
        F: Fn(Arc<Connection>, Instant) -> R,
        R: Future<Output = Result<A, Failure>>,
    {
        let inner = &self.inner;
        let deadline = Instant::now() + time_limit;
        let (mut tried, mut attempts) = (None, 1);
        loop {
            let Some(node) = inner.nodes.pick_or_wait(deadline, key, tried).await else {
                return Err(inner.no_node_failure(deadline));
            };
            inner.attempts.fetch_add(1, Ordering::Relaxed);
            let failure = match attempt(node.clone(), deadline).await {
                Ok(answer) => {
                    inner.throttle.record_success();
                    return Ok(answer);
                }
                Err(failure) => failure,
            };
            inner.failed.fetch_add(1, Ordering::Relaxed);
            if let Failure::ConnectionLost(reason) = &failure {
                inner.nodes.report_broken(&node, reason);
            }
            let may_retry = match failure {
                Failure::LostWithOthers(_) => inner.throttle.allows_retry(),
                _ => inner.throttle.record_failure(),
            };
            if !is_repeatable(&failure) || !may_retry || attempts == MAX_ATTEMPTS {
                return Err(failure);
            }
            inner.retries.fetch_add(1, Ordering::Relaxed);
            tried = Some(node.address);
            attempts += 1;
        }
    }
}

type Service = CacheServiceClient<Channel>;

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Inner {
    /// Makes a separate call to a node, outside the batches.
    async fn send<Q, A, R>(
        &self,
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
        request.set_timeout(deadline.saturating_duration_since(Instant::now()));
        let client = CacheServiceClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        match timeout_at(deadline, call(client, request)).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(failure_from(status, deadline)),
            Err(_) => Err(Failure::Deadline),
        }
    }

    fn no_node_failure(&self, deadline: Instant) -> Failure {
        if Instant::now() >= deadline {
            Failure::Deadline
        } else {
            Failure::ConnectionLost(self.nodes.last_error())
        }
    }
}

/// Distinguishes the answers of a node from broken connections: only a status that was created here, after the
/// connection broke, has a source.
fn failure_from(status: Status, deadline: Instant) -> Failure {
    if status.code() == Code::Cancelled && Instant::now() + DEADLINE_SLACK >= deadline {
        return Failure::Deadline;
    }
    match std::error::Error::source(&status) {
        Some(source) => Failure::ConnectionLost(root_cause(source)),
        // Neither the client nor a node cancels calls, so the connection ended during the call.
        None if status.code() == Code::Cancelled && !is_loader_failure(&status) => {
            Failure::ConnectionLost(format!("the call was cut off: {}", status.message()))
        }
        None => Failure::Status(status),
    }
}
