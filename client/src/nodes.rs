//! The connection pool: keeps a connection to each address and selects one per call.
//!
//! ```text
//! resolver ──addresses──> watch_addresses ──one task per connection──> keep_connected ──> open list ──pick──> calls
//!     ^                        ^                                            ^                                 │
//!     └── every few seconds ───┴──────────── failed <───────────────────────┴──────── report_broken <─────────┘
//! ```
//!
//! The list contains only open connections, so a call never waits for a dead address. When an address no longer
//! resolves, its task ends and its connection is removed from the list. In-flight calls on it can still complete.
//!
//! The pool also tracks the owners that the nodes report, to route each call by its key.

use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;

use crate::batcher::connection::{self, Disconnect};
use crate::batcher::{Batcher, BodyLimit, MESSAGE_BYTES, liveness};
use crate::config::Builder;
use crate::dial::{dial_later, dial_watched};
use crate::error::root_cause;
use crate::hot_keys::HotKeys;
use crate::leased::{Lease, LeasedCache};
use crate::owners::Owners;
use crate::read_throttle::ReadThrottle;
use crate::resolve::Resolve;
use crate::silence::{self, Silence};
use crate::write_slots::WriteSlots;
use crate::write_streams::{StreamPause, WriteStreams};
use crate::zone::Zone;

/// The initial reconnect backoff. It doubles after each failure, up to [`MAX_RECONNECT_BACKOFF`].
const MIN_RECONNECT_BACKOFF: Duration = Duration::from_millis(50);

/// The maximum reconnect backoff, which bounds how long a recovered node stays unused.
pub(crate) const MAX_RECONNECT_BACKOFF: Duration = Duration::from_secs(1);

/// The minimum interval between address resolutions, even after failures.
const MIN_RESOLVE_PAUSE: Duration = Duration::from_millis(250);

/// A node may reject further Gets that wait for fill locks on one connection, so they queue in the client.
const MAX_WAITING_GETS: usize = 120;

/// An open connection to a node.
#[derive(Debug)]
pub(crate) struct Connection {
    /// The node's address.
    pub(crate) address: SocketAddr,
    /// The number of this connection among those to the node.
    number: usize,
    pub(crate) channel: Channel,
    /// A second, lazily opened channel for Gets that wait on a fill lock. A connection carries a limited number of
    /// concurrent calls, and these long waits must not starve the others.
    pub(crate) waiting: Channel,
    /// Limits those Gets to [`MAX_WAITING_GETS`].
    pub(crate) waiting_slots: Semaphore,
    pub(crate) write_slots: WriteSlots,
    pub(crate) write_streams: WriteStreams,
    /// Sends the Gets.
    pub(crate) batcher: Arc<Batcher>,
    pub(crate) throttle: ReadThrottle,
    broken: Notify,
}

/// The open connections, sorted by address, and their mapping to key owners.
#[derive(Debug, Default)]
struct Connections {
    open: Vec<Arc<Connection>>,
    owners: Owners,
    zone: Zone,
    /// The number of [`Candidate`]s.
    candidates: usize,
}

impl Connections {
    fn update_owners(&mut self) {
        let reports = self.open.iter().map(|node| node.batcher.watch_owners().borrow().clone());
        self.owners = Owners::new(&reports.collect::<Vec<_>>(), self.zone.name());
        self.zone.warn_if_absent(&self.owners.zones());
    }

    /// Prefers the key's owner, and avoids the failed node's zone: a call has one retry, and that zone may be down.
    fn for_retry(
        &self,
        route: Option<Route<'_>>,
        failed: &Connection,
        turn: usize,
    ) -> Option<Arc<Connection>> {
        let report = failed.batcher.watch_owners().borrow().clone();
        let failed_zone = report.map(|report| self.owners.in_zone_of(&report.node)).unwrap_or_default();
        let is_suitable = |index: &usize| {
            let node = &self.open[*index];
            node.address != failed.address && node.batcher.has_responded() && !failed_zone.contains(index)
        };
        let owner = route.map(|route| self.owners.of(route.key())).unwrap_or_default();
        let others = (0..self.open.len()).map(|step| turn.wrapping_add(step) % self.open.len());
        match owner.iter().copied().chain(others).find(is_suitable) {
            Some(index) => Some(self.open[index].clone()),
            None => self.round_robin(turn, Some(failed.address)),
        }
    }

    /// Avoids `except` if possible.
    fn round_robin(&self, turn: usize, except: Option<SocketAddr>) -> Option<Arc<Connection>> {
        let mut all = (0..self.open.len()).map(|step| &self.open[turn.wrapping_add(step) % self.open.len()]);
        let mut others = all.clone().filter(|node| Some(node.address) != except);
        // The kernel still accepts connections for a node that hangs.
        let responsive = others.clone().find(|node| node.batcher.has_responded());
        responsive.or_else(|| others.next()).or_else(|| all.next()).cloned()
    }
}

/// Where a call for a key should go.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Route<'a> {
    /// To the owner.
    Write(&'a [u8]),
    /// To the zone replica or the owner, unless the key is hot.
    Get { group: &'a str, key: &'a [u8] },
    /// Where its first key belongs. It is never spread, because its other keys may not be hot.
    GetMany { group: &'a str, key: &'a [u8] },
}

impl<'a> Route<'a> {
    fn key(self) -> &'a [u8] {
        match self {
            Route::Write(key) | Route::Get { key, .. } | Route::GetMany { key, .. } => key,
        }
    }
}

/// The keys of a GetMany that go into one call.
struct Part<'a> {
    node: &'a [usize],
    indexes: Vec<usize>,
    bytes: usize,
}

/// The connections to all nodes. They are closed when this is dropped.
#[derive(Debug)]
pub(crate) struct Nodes {
    shared: Arc<Shared>,
    next: AtomicUsize,
    /// Apart from `next`, or a key that is read in every n-th call would always go to the same node.
    next_hot: AtomicUsize,
    hot_keys: HotKeys,
    silence: Mutex<Silence>,
    connect_timeout: Duration,
    watching: AbortOnDropHandle<()>,
}

#[derive(Debug)]
struct Shared {
    connections: watch::Sender<Connections>,
    /// The number of connections when all nodes are connected.
    expected: AtomicUsize,
    /// Signals a failure, after which the addresses are resolved again: they may have changed.
    failed: Notify,
    /// Signals a new connection.
    connected: Notify,
    /// The last error, for messages.
    last_error: Mutex<String>,
    leased: Option<Arc<LeasedCache>>,
}

impl Nodes {
    pub(crate) fn start(
        config: &Builder,
        resolver: Arc<dyn Resolve>,
        leased: Option<Arc<LeasedCache>>,
    ) -> Self {
        let shared = Arc::new(Shared {
            connections: watch::Sender::new(Connections {
                zone: config.zone.clone(),
                ..Connections::default()
            }),
            expected: AtomicUsize::new(usize::MAX),
            failed: Notify::new(),
            connected: Notify::new(),
            last_error: Mutex::new("addresses not resolved yet".to_owned()),
            leased,
        });
        let watching = tokio::spawn(watch_addresses(Candidate::new(&shared), resolver, config.clone()));
        Nodes {
            shared,
            next: AtomicUsize::new(0),
            next_hot: AtomicUsize::new(0),
            hot_keys: HotKeys::default(),
            silence: Mutex::default(),
            connect_timeout: config.connect_timeout,
            watching: AbortOnDropHandle::new(watching),
        }
    }

    /// Picks a connection for a call, or for its retry after `failed`. Falls back to round-robin if the route leads to
    /// no connection. Returns `None` if no node is connected.
    pub(crate) fn pick(
        &self,
        route: Option<Route<'_>>,
        failed: Option<&Connection>,
    ) -> Option<Arc<Connection>> {
        let connections = self.shared.connections.borrow();
        let Connections { open, owners, .. } = &*connections;
        let mut turn = self.next.fetch_add(1, Ordering::Relaxed);
        if let Some(failed) = failed {
            return connections.for_retry(route, failed, turn);
        }
        let indexes: &[usize] = match route {
            Some(Route::Write(key)) => {
                self.hot_keys.discount(key, owners.connected_nodes());
                owners.of(key)
            }
            Some(Route::Get { group, key })
                if self.hot_keys.record_read(key, owners.for_hot_key(group).nodes) =>
            {
                turn = self.next_hot.fetch_add(1, Ordering::Relaxed);
                &owners.for_hot_key(group).connections
            }
            Some(Route::Get { group, key } | Route::GetMany { group, key }) => owners.for_read(group, key),
            None => &[],
        };
        if indexes.is_empty() {
            return connections.round_robin(turn, None);
        }
        Some(open[indexes[turn % indexes.len()]].clone())
    }

    /// Keeps a key in the near cache from being spread. It is read again only after a write, when no node has a copy.
    pub(crate) fn record_loan(&self, key: &[u8]) {
        self.hot_keys.discount(key, self.shared.connections.borrow().owners.connected_nodes());
    }

    /// Like `pick`, but waits for a connection until the deadline or the connect timeout, whichever comes first. A call
    /// with a fallback stops waiting once all addresses have failed.
    pub(crate) async fn pick_or_wait(
        &self,
        deadline: Instant,
        route: Option<Route<'_>>,
        failed: Option<&Connection>,
        has_fallback: bool,
    ) -> Option<Arc<Connection>> {
        // Its calls fail just before it leaves the list.
        let retired = failed.filter(|node| node.batcher.is_retired());
        if retired.is_none()
            && let Some(node) = self.pick(route, failed)
        {
            return Some(node);
        }
        let wait_until = deadline.min(Instant::now() + self.connect_timeout);
        let mut connections = self.shared.connections.subscribe();
        let waiting = connections.wait_for(|connections| {
            if connections.open.is_empty() {
                return has_fallback && connections.candidates == 0;
            }
            retired.is_none_or(|retired| !connections.open.iter().any(|node| std::ptr::eq(&**node, retired)))
        });
        drop(timeout_at(wait_until, waiting).await);
        self.pick(route, failed)
    }

    /// Returns when all nodes have been silent for so long that a call with this deadline should fall back.
    pub(crate) async fn wait_until_silent(&self, deadline: Instant) {
        if !self.silence.lock().is_suspicious() {
            sleep(silence::STEP).await;
        }
        while !self.are_silent(deadline) {
            sleep(silence::STEP).await;
        }
    }

    fn are_silent(&self, deadline: Instant) -> bool {
        let open = &self.shared.connections.borrow().open;
        let mut silence = self.silence.lock();
        let responsive = open.iter().filter(|node| node.batcher.liveness.take_activity()).count();
        if responsive > 0 {
            silence.end();
            return false;
        }
        for node in open.iter().take(silence.advance()) {
            tokio::spawn(liveness::probe(node.batcher.clone(), node.channel.clone()));
        }
        silence.is_too_long_for(deadline)
    }

    /// Waits until a node is connected; returns false if the deadline passes first.
    pub(crate) async fn wait_for_any(&self, deadline: Instant) -> bool {
        let mut connections = self.shared.connections.subscribe();
        let any = |connections: &Connections| !connections.open.is_empty();
        timeout_at(deadline, connections.wait_for(any)).await.is_ok()
    }

    /// Waits until a connection has been opened since this last returned. Only one task may call it.
    pub(crate) async fn wait_for_new(&self) {
        self.shared.connected.notified().await;
    }

    pub(crate) fn is_connected(&self) -> bool {
        !self.shared.connections.borrow().open.is_empty()
    }

    /// Groups the indexes of `keys` by zone replica or owner, in parts that fit into a message. Keys for which neither
    /// is connected count as having the same one.
    pub(crate) fn split_by_node(&self, group: &str, keys: &[Bytes]) -> Vec<Vec<usize>> {
        let owners = &self.shared.connections.borrow().owners;
        let mut parts: Vec<Part<'_>> = Vec::new();
        for (index, key) in keys.iter().enumerate() {
            let node = owners.for_read(group, key);
            match parts.iter_mut().find(|part| part.node == node && part.bytes + key.len() <= MESSAGE_BYTES) {
                Some(part) => {
                    part.indexes.push(index);
                    part.bytes += key.len();
                }
                None => parts.push(Part { node, indexes: vec![index], bytes: key.len() }),
            }
        }
        parts.into_iter().map(|part| part.indexes).collect()
    }

    /// Waits until all resolved addresses are connected; returns false if the deadline passes first.
    pub(crate) async fn wait_for_all(&self, deadline: Instant) -> bool {
        let mut connections = self.shared.connections.subscribe();
        let all = |connections: &Connections| {
            connections.open.len() >= self.shared.expected.load(Ordering::Relaxed)
        };
        timeout_at(deadline, connections.wait_for(all)).await.is_ok()
    }

    /// Reports a unary call that has lost its connection. That is replaced, unless its stream is there to tell whether
    /// it is broken: a proxy may have reset only this call.
    pub(crate) fn report_broken(&self, node: &Connection, reason: &str) {
        self.shared.report_failure(format!("{}: {reason}", node.address));
        if !node.batcher.is_open() {
            node.broken.notify_one();
        }
    }

    /// Retires all connections, and waits until their streams have ended.
    pub(crate) async fn close(&self) {
        let open = self.shared.connections.borrow().open.clone();
        self.watching.abort();
        *self.shared.last_error.lock() = "the client is closed".to_owned();
        for node in open {
            node.batcher.wait_until_closed().await;
        }
    }

    /// The last error.
    pub(crate) fn last_error(&self) -> String {
        self.shared.last_error.lock().clone()
    }

    /// The connected addresses, sorted.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        let mut addresses: Vec<_> =
            self.shared.connections.borrow().open.iter().map(|node| node.address).collect();
        addresses.dedup();
        addresses
    }
}

impl Shared {
    fn report_failure(&self, last_error: String) {
        tracing::debug!(last_error, "cache node unreachable");
        *self.last_error.lock() = last_error;
        self.failed.notify_one();
    }
}

/// Stands for an address whose last connection attempt has not failed, or for the first resolution. While there is one,
/// the cluster does not count as unreachable.
struct Candidate(Arc<Shared>);

impl Candidate {
    fn new(shared: &Arc<Shared>) -> Self {
        shared.connections.send_modify(|connections| connections.candidates += 1);
        Candidate(shared.clone())
    }
}

impl Drop for Candidate {
    fn drop(&mut self) {
        self.0.connections.send_modify(|connections| connections.candidates -= 1);
    }
}

/// A connection's entry in the list. It is removed when this is dropped.
struct ListEntry {
    shared: Arc<Shared>,
    /// The connection's address and number, by which the list is sorted.
    place: (SocketAddr, usize),
}

impl ListEntry {
    fn add(shared: Arc<Shared>, node: Arc<Connection>) -> Self {
        let place = (node.address, node.number);
        shared.connections.send_modify(|connections| {
            let index = connections.open.partition_point(|other| (other.address, other.number) < place);
            connections.open.insert(index, node);
            connections.update_owners();
        });
        shared.connected.notify_one();
        ListEntry { shared, place }
    }
}

impl Drop for ListEntry {
    fn drop(&mut self) {
        self.shared.connections.send_modify(|connections| {
            connections.open.retain(|node| (node.address, node.number) != self.place);
            connections.update_owners();
        });
    }
}

/// Resolves the addresses repeatedly, and runs one task for each expected connection.
async fn watch_addresses(first: Candidate, resolver: Arc<dyn Resolve>, config: Builder) {
    let shared = first.0.clone();
    let mut first = Some(first);
    let mut tasks: BTreeMap<(SocketAddr, usize), AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        match resolver.resolve().await {
            Ok(addresses) if addresses.is_empty() => {
                *shared.last_error.lock() = "name resolved to no addresses".to_owned();
            }
            Ok(addresses) => {
                tasks.retain(|(address, _), _| addresses.contains(address));
                let distinct: HashSet<_> = addresses.iter().collect();
                if tasks.is_empty() {
                    *shared.last_error.lock() = format!("no response yet from {distinct:?}");
                }
                shared.expected.store(distinct.len() * config.connections_per_node, Ordering::Relaxed);
                for address in addresses {
                    for number in 0..config.connections_per_node {
                        tasks.entry((address, number)).or_insert_with(|| {
                            let config = config.for_address(&*resolver, address);
                            let task = Dialer::new(&shared, address, number, config).keep_connected();
                            AbortOnDropHandle::new(tokio::spawn(task))
                        });
                    }
                }
            }
            Err(error) => *shared.last_error.lock() = error.to_string(),
        }
        drop(first.take());
        sleep(MIN_RESOLVE_PAUSE.min(config.resolve_every)).await;
        // Resolve again after the interval or after a failure, including one during the sleep above.
        let _ = timeout(config.resolve_every, shared.failed.notified()).await;
    }
}

/// Maintains one connection to an address, and holds what passes from each connection to the next.
struct Dialer {
    shared: Arc<Shared>,
    address: SocketAddr,
    number: usize,
    config: Builder,
    lease: Option<Lease>,
    body_limit: Arc<BodyLimit>,
    stream_pause: StreamPause,
    candidate: Option<Candidate>,
    was_unresponsive: bool,
}

impl Dialer {
    fn new(shared: &Arc<Shared>, address: SocketAddr, number: usize, config: Builder) -> Self {
        Dialer {
            shared: shared.clone(),
            address,
            number,
            config,
            lease: shared.leased.clone().map(Lease::new),
            body_limit: Arc::default(),
            stream_pause: StreamPause::default(),
            candidate: Some(Candidate::new(shared)),
            was_unresponsive: false,
        }
    }

    /// Connects, adds the connection to the list, and reconnects whenever it breaks.
    async fn keep_connected(mut self) {
        let mut pause = MIN_RECONNECT_BACKOFF;
        loop {
            let disconnect = match self.connect().await {
                Ok(node) => {
                    let connected = Instant::now();
                    let disconnect = self.use_connection(Arc::new(node)).await;
                    if connected.elapsed() > MAX_RECONNECT_BACKOFF {
                        pause = MIN_RECONNECT_BACKOFF;
                    }
                    disconnect
                }
                Err(error) => Some(Disconnect::Failed(root_cause(&error))),
            };
            if let Some(disconnect) = &disconnect {
                self.shared.report_failure(format!("{}: {}", self.address, disconnect.reason()));
            }
            match disconnect {
                // No backoff: writes may be waiting until the lease is resumed (C11).
                Some(Disconnect::Cut(_)) => continue,
                Some(Disconnect::Unresponsive) => self.was_unresponsive = true,
                Some(Disconnect::Failed(_)) | None => {}
            }
            self.candidate = None;
            sleep(pause).await;
            pause = (pause * 2).min(MAX_RECONNECT_BACKOFF);
        }
    }

    async fn connect(&self) -> Result<Connection, tonic::transport::Error> {
        let batcher = Arc::new(Batcher::new(self.lease.clone(), self.body_limit.clone()));
        let channel = dial_watched(&self.config, self.address, batcher.goaway.clone()).await?;
        Ok(Connection {
            address: self.address,
            number: self.number,
            write_slots: WriteSlots::new(self.config.clone(), self.address, channel.clone()),
            write_streams: WriteStreams::new(
                channel.clone(),
                batcher.goaway.clone(),
                self.config.token.clone(),
                self.stream_pause.clone(),
            ),
            channel,
            waiting: dial_later(&self.config, self.address)?,
            waiting_slots: Semaphore::new(MAX_WAITING_GETS),
            batcher,
            throttle: ReadThrottle::default(),
            broken: Notify::new(),
        })
    }

    /// Keeps a connection in the list until it breaks. Returns why, unless a call has reported it.
    async fn use_connection(&mut self, node: Arc<Connection>) -> Option<Disconnect> {
        let mut owners = node.batcher.watch_owners();
        let mut batching =
            pin!(connection::run(node.batcher.clone(), node.channel.clone(), self.config.clone()));
        // Wait for the owners so that even the first Get is routed correctly. A slow node is still added to the list,
        // unless it is known to hang.
        tokio::select! {
            biased;
            disconnect = &mut batching => return Some(disconnect),
            _ = owners.changed() => self.was_unresponsive = false,
            () = sleep(self.config.connect_timeout), if !self.was_unresponsive => {}
        }
        let _entry = ListEntry::add(self.shared.clone(), node.clone());
        self.candidate = Some(Candidate::new(&self.shared));
        loop {
            tokio::select! {
                biased;
                disconnect = &mut batching => return Some(disconnect),
                () = node.broken.notified() => return None,
                Ok(()) = owners.changed() => self.shared.connections.send_modify(Connections::update_owners),
            }
        }
    }
}
