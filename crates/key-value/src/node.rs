//! What all tasks of a group on one node share, and how they reach other nodes and wait for each other.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use groupcache_cluster::activity::Activity;
use groupcache_cluster::expiry::after;
use groupcache_cluster::hot::RecentKeys;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::{Call, KeyValueAnswer, KeyValueRequest, PeerError, Peers};
use groupcache_cluster::settings::Settings;
use groupcache_cluster::stats::Counters;
use groupcache_ring::Member;
use tokio::sync::Semaphore;
use tokio::sync::futures::Notified;
use tokio::time::{Instant, timeout};

use crate::layout::Epoch;
use crate::layout::local_status::LocalStatus;
use crate::program::Interpreter;
use crate::replica::Replica;
use crate::replica::active_layout::ActiveLayout;
use crate::table::Table;
use crate::wire::codec::{decode, encode};
use crate::wire::message::{Request, Response};
use crate::write::callers::Callers;
use crate::write::router::Router;

/// The longest wait before a condition is checked again. Most changes end it earlier.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct Node {
    /// The group's name in messages. It omits the aliases, which nodes change at different times.
    pub(crate) address: GroupName,
    pub(crate) table: Arc<Table>,
    pub(crate) replica: Replica,
    pub(crate) local: Arc<LocalStatus>,
    pub(crate) router: Arc<Router>,
    pub(crate) callers: Arc<Callers>,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) activity: Arc<Activity>,
    pub(crate) recent_keys: RecentKeys,
    /// Weak, because it uses the groups.
    pub(crate) interpreter: OnceLock<Weak<dyn Interpreter>>,
    /// Held during a poll and its round.
    pub(crate) coordinating: tokio::sync::Mutex<()>,
    /// Held while keys are listed, which visits all entries.
    pub(crate) listing: Semaphore,
}

/// Why a request has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendError {
    /// The connection broke, so the request may have been handled.
    Lost,
    /// The same after the deadline.
    TimedOut,
    NotConnected,
    NotRunning,
    /// Another process or an incompatible node has answered.
    Refused,
    UnknownGroup,
}

impl Node {
    pub(crate) fn new(
        settings: Settings,
        peers: Arc<dyn Peers>,
        leases: Arc<Leases>,
        counters: Arc<Counters>,
        activity: Arc<Activity>,
    ) -> Self {
        let now = leases.clock().now();
        let address = Settings { aliases: Vec::new(), ..settings.clone() }.named(false);
        let table = Arc::new(Table::new(settings, leases.clone(), counters));
        let local = Arc::new(LocalStatus::new(now));
        let router = Arc::new(Router::default());
        let callers = Arc::new(Callers::new(now));
        let replica =
            Replica::new(table.clone(), leases.clone(), router.clone(), callers.clone(), local.clone());
        Node {
            address,
            table,
            replica,
            local,
            router,
            callers,
            peers,
            leases,
            activity,
            recent_keys: RecentKeys::new(now),
            interpreter: OnceLock::new(),
            coordinating: tokio::sync::Mutex::default(),
            listing: Semaphore::new(1),
        }
    }

    #[inline]
    pub(crate) fn now(&self) -> Instant {
        self.leases.clock().now()
    }

    /// True if this node holds a lease, or its lease is only suspended for a change of the membership.
    pub(crate) fn has_lease(&self) -> bool {
        self.leases.serves_now() || self.leases.are_awaited()
    }

    /// The replica, for steps that belong to the layout of this epoch.
    pub(crate) fn in_layout(&self, epoch: Epoch) -> ActiveLayout<'_> {
        ActiveLayout::new(&self.replica, epoch)
    }

    /// How long another node may take to answer.
    pub(crate) fn timeout(&self) -> Duration {
        self.table.contents().settings.purge_timeout
    }

    /// Sends a request. The transport enforces the deadline.
    pub(crate) async fn send(
        &self,
        to: &Member,
        request: &Request,
        deadline: Instant,
    ) -> Result<Response, SendError> {
        let version = self.router.view().map(|view| view.version()).unwrap_or_default();
        let request = KeyValueRequest { body: encode(request), is_urgent: request.is_urgent() };
        let call = Call { group: self.address.clone(), version, deadline, request };
        match self.peers.ask(to, call).await.map(|reply| reply.answer) {
            Ok(KeyValueAnswer::Body(body)) => decode(&body).ok_or(SendError::Lost),
            Ok(KeyValueAnswer::UnknownGroup) => Err(SendError::UnknownGroup),
            Ok(KeyValueAnswer::NotConnected) => Err(SendError::NotConnected),
            Ok(KeyValueAnswer::NotRunning) => Err(SendError::NotRunning),
            Err(PeerError::Refused(_)) => Err(SendError::Refused),
            Err(PeerError::Unreachable(_)) => Err(SendError::Lost),
            Err(PeerError::DeadlineExceeded) => Err(SendError::TimedOut),
        }
    }

    /// Sends a request, and waits for at most `time`.
    pub(crate) async fn ask(
        &self,
        to: &Member,
        request: &Request,
        time: Duration,
    ) -> Result<Response, SendError> {
        self.send(to, request, after(Instant::now(), time)).await
    }

    /// Holds commands for a node back until it answers a poll.
    pub(crate) fn suspect(&self, name: &str) {
        if !self.router.is_unreachable(name) {
            self.router.mark_unreachable(name);
            self.local.request_poll();
        }
    }

    /// False if a caller is better served by another node than by waiting for this one.
    pub(crate) fn is_worth_waiting(&self) -> bool {
        let reaches_majority = self.has_lease() || self.replica.is_confirmed();
        reaches_majority && !self.is_excluded()
    }

    /// True if the layout leaves this node out, because it cannot reach one that the others have kept (L6).
    fn is_excluded(&self) -> bool {
        let is_outside = self.replica.placement().is_some_and(|placement| placement.me.is_none());
        if !is_outside || self.local.role().is_leaving {
            return false;
        }
        let routes = self.router.routes();
        routes.members.iter().any(|member| routes.unreachable.contains(&member.name))
    }

    /// Waits for `changed`, for a lease under a new membership, or for a short time.
    pub(crate) async fn pause(&self, changed: Notified<'_>) {
        if self.leases.are_awaited() {
            self.leases.wait_after_change(Instant::now() + RETRY_INTERVAL).await;
        } else {
            let _ = timeout(RETRY_INTERVAL, changed).await;
        }
    }

    /// Waits until a condition on the layout, the routes or the lease holds.
    pub(crate) async fn wait_until(&self, mut holds: impl FnMut() -> bool) {
        loop {
            let changed = self.replica.changed();
            if holds() {
                return;
            }
            self.pause(changed).await;
        }
    }
}
