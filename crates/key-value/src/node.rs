//! What all tasks of a group on one node share, and how they reach other nodes and wait for each other.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::activity::Activity;
use groupcache_cluster::expiry::after;
use groupcache_cluster::hot::RecentKeys;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::{Call, KeyValueAnswer, KeyValueRequest, PeerError, Peers};
use groupcache_cluster::settings::Settings;
use groupcache_cluster::simulation::watch;
use groupcache_cluster::stats::Counters;
use groupcache_ring::Member;
use parking_lot::Mutex;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::layout::Epoch;
use crate::layout::local_status::LocalStatus;
use crate::previous::{PreviousProtocol, PreviousState};
use crate::replica::Replica;
use crate::table::Table;
use crate::wire::codec::{decode, encode};
use crate::wire::message::{Request, Response};
use crate::write::callers::{CANCELLATION_DELAY, Callers};
use crate::write::router::Router;

/// The longest wait before a condition is checked again. Most changes end it earlier.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct Node {
    /// The group's name in messages. It omits the aliases, which nodes change at different times.
    pub(crate) address: GroupName,
    pub(crate) table: Arc<Table>,
    /// Nothing that locks the leases may be called under this lock, because an expiring lease takes it.
    pub(crate) replica: Mutex<Replica>,
    /// Locked inside `replica`, if both are.
    pub(crate) standing: Mutex<LocalStatus>,
    pub(crate) router: Router,
    pub(crate) callers: Callers,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) previous: Arc<dyn PreviousProtocol>,
    pub(crate) activity: Arc<Activity>,
    pub(crate) recent_keys: RecentKeys,
    /// Held during a survey and its round.
    pub(crate) coordinating: tokio::sync::Mutex<()>,
    /// Held while keys are listed, which visits all entries.
    pub(crate) listing: Semaphore,
    /// Notified when commands that had to wait may be able to continue.
    pub(crate) changed: Notify,
    /// Notified when a stream has advanced.
    pub(crate) acknowledged: Notify,
    /// Asks the monitor for a survey.
    pub(crate) survey_wanted: Notify,
    /// The epoch of the active layout.
    pub(crate) active: watch::Sender<Option<Epoch>>,
    started: Instant,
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
    /// The node's release lacks this protocol.
    Unsupported,
}

impl Node {
    pub(crate) fn new(
        settings: Settings,
        (peers, leases): (Arc<dyn Peers>, Arc<Leases>),
        previous: Arc<dyn PreviousProtocol>,
        (counters, activity): (Arc<Counters>, Arc<Activity>),
    ) -> Self {
        let now = leases.clock().now();
        let address = Settings { aliases: Vec::new(), ..settings.clone() }.named(false);
        let table = Arc::new(Table::new(settings, leases.clone(), counters));
        Node {
            address,
            replica: Mutex::new(Replica::new(table.clone(), previous.clone())),
            table,
            standing: Mutex::new(LocalStatus::new(now)),
            router: Router::default(),
            callers: Callers::new(),
            peers,
            leases,
            previous,
            activity,
            recent_keys: RecentKeys::new(now),
            coordinating: tokio::sync::Mutex::default(),
            listing: Semaphore::new(1),
            changed: Notify::new(),
            acknowledged: Notify::new(),
            survey_wanted: Notify::new(),
            active: watch::Sender::new(None),
            started: now,
        }
    }

    #[inline]
    pub(crate) fn now(&self) -> Instant {
        self.leases.clock().now()
    }

    /// A time on the group's clock, which counts microseconds from 1.
    pub(crate) fn micros(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.started).as_micros()).unwrap_or(0) + 1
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
            Ok(KeyValueAnswer::Unsupported) => Err(SendError::Unsupported),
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
        let deadline = after(Instant::now(), time);
        timeout_at(deadline, self.send(to, request, deadline)).await.unwrap_or(Err(SendError::TimedOut))
    }

    /// Changes the agreement or the layout, and tells all who depend on them.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Replica, Instant) -> T) -> T {
        let mut replica = self.replica.lock();
        let result = change(&mut replica, self.now());
        let placement = replica.log.as_ref().map(|log| log.placement.clone());
        let epoch = placement.as_ref().map(|placement| placement.layout.epoch);
        if self.active.send_if_modified(|active| std::mem::replace(active, epoch) != epoch) {
            self.router.change(|routes| routes.placement.clone_from(&placement));
            placement.iter().for_each(|placement| self.callers.keep_clocks_of(&placement.layout));
            self.note_change();
        }
        if !replica.agreement.is_in_round() && replica.agreement.pending.is_none() {
            self.previous.resume();
        }
        drop(replica);
        self.changed.notify_waiters();
        result
    }

    /// Locks the replica for a message of this epoch. Only nodes that have activated a layout use its epoch, so this
    /// one need not wait for the coordinator's message.
    pub(crate) fn lock_in(&self, epoch: Epoch) -> parking_lot::MutexGuard<'_, Replica> {
        let replica = self.replica.lock();
        if replica.agreement.pending.as_ref().is_none_or(|pending| pending.epoch() != epoch) {
            return replica;
        }
        drop(replica);
        self.change(|replica, now| replica.activate(epoch, now));
        self.replica.lock()
    }

    /// Records that the layout may have to change.
    pub(crate) fn note_change(&self) {
        self.standing.lock().note_change();
        self.survey_wanted.notify_one();
    }

    /// Holds commands for a node back until it answers a poll.
    pub(crate) fn suspect(&self, name: &str) {
        if !self.router.routes().unreachable.contains(name) {
            self.router.change(|routes| routes.unreachable.extend([name.to_owned()]));
            self.survey_wanted.notify_one();
        }
    }

    /// False if a caller is better served by another node than by waiting: this one is cut off from the majority, or
    /// from a node that the others have kept.
    pub(crate) fn is_worth_waiting(&self) -> bool {
        let has_lease = self.leases.serves_now() || self.leases.are_awaited();
        let replica = self.replica.lock();
        let is_outside = replica.log.as_ref().is_some_and(|log| log.placement.me.is_none());
        let is_outcast = is_outside && !self.standing.lock().role.is_leaving && {
            let routes = self.router.routes();
            routes.members.iter().any(|member| routes.unreachable.contains(&member.name))
        };
        let has_lease = has_lease || replica.agreement.is_confirmed();
        drop(replica);
        has_lease && !is_outcast && self.previous.state() == PreviousState::Stopped
    }

    /// Waits for `changed`, for a lease under a new membership, or for a short time.
    pub(crate) async fn pause(&self, changed: Notified<'_>) {
        if self.leases.are_awaited() {
            self.leases.wait_after_change(Instant::now() + RETRY_INTERVAL).await;
        } else {
            let _ = timeout(RETRY_INTERVAL, changed).await;
        }
    }

    /// Waits until `check` has a result.
    pub(crate) async fn wait_for<T>(&self, mut check: impl FnMut() -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(result) = check() {
                return result;
            }
            self.pause(changed).await;
        }
    }

    /// After a suspension, gives connections time to report that their callers have given up. Their futures are then
    /// dropped, so that their writes cannot replace the retries on other nodes (O4).
    pub(crate) async fn notice_cancellations(&self) {
        if self.callers.was_suspended(self.micros(self.now())) {
            Box::pin(sleep(CANCELLATION_DELAY)).await;
        }
    }
}
