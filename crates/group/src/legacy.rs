//! The write protocol of earlier releases, in which any node coordinates a write with all others.
//!
//! It is frozen. A key-value group uses it only while a member lacks the current one, and it can be deleted whole once
//! no supported release does. `README.md` in its directory states its rules (W1, S2 and so on). The rest of the crate
//! uses only `switch`, which starts and stops it.
//!
//! A node is *in sync* while it has missed no write. In a Replicated group it then has all entries and serves Gets
//! locally. In an Owned group it has a partition (`share`).
//!
//! * `state`: the view, the settings and the caches.
//! * `changes`: the order of writes. `change`: a Set, Remove or Flush on its coordinator. `removal`: its rounds, and
//!   fencing. `apply`: the same on every node. `finish`: completes the writes of failed coordinators.
//! * `get`: the steps of a Get. `answer`: Gets that are no hit, served locally or by a node that is in sync.
//! * `keeper`: resyncs this node. `copy`: copies the group from another node.
//! * `turns`: the fill and update locks that an owner grants to one caller in the cluster. `filling`: how callers
//!   acquire a fill lock.
//! * `update`: atomic read-modify-write operations. `key_queues`: queues their callers per key.
//! * `scan`: lists and counts keys. `inspect`: diagnostics.
//!
//! Names in these modules say `whole` for in sync, `change` for write and `turn` for lock.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ahash::RandomState;
use arc_swap::ArcSwap;
use groupcache_cluster::activity::Activity;
use groupcache_cluster::answer::{Origin, ServeError, Served};
use groupcache_cluster::hot::RecentKeys;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::peer::{Call, Peers, PurgeTarget};
use groupcache_cluster::purges::{Purge, PurgeNotifier};
use groupcache_cluster::replica::{ReplicaAnswer, ReplicaQuestion};
use groupcache_cluster::rules;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::simulation::{self, watch};
use groupcache_cluster::stats::Counters;
use groupcache_ring::Version;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::legacy::changes::ChangeLog;
use crate::legacy::copy::OutgoingCopies;
use crate::legacy::filling::TurnFlights;
use crate::legacy::finish::UnfinishedChanges;
use crate::legacy::key_queues::KeyQueues;
use crate::legacy::share::Share;
use crate::legacy::state::GroupState;
use crate::legacy::turns::{GivenTurns, answer_time};

mod answer;
mod apply;
mod change;
mod changes;
mod copy;
mod filling;
mod finish;
mod get;
mod inspect;
mod keeper;
mod key_queues;
mod proposal;
mod removal;
mod scan;
mod share;
mod state;
pub(crate) mod switch;
mod turns;
mod update;

/// The limit on concurrent key listings, each of which scans all entries.
const CONCURRENT_LISTS: usize = 1;

/// The result of a Get.
type FlightResult = Result<Served, ServeError>;

/// One of a group's two caches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CacheKind {
    Main,
    Hot,
}

/// A key-value group on one node.
pub(crate) struct KeyValueGroup {
    name: Arc<str>,
    state: ArcSwap<GroupState>,
    /// Held while the state is replaced by one that is derived from it.
    update_lock: Mutex<()>,
    adopted: watch::Sender<Version>,
    engine: KeyValueEngine,
    recent_requests: RecentKeys,
    remove_permits: Arc<Semaphore>,
    list_permits: Arc<Semaphore>,
    counters: Arc<Counters>,
    activity: Arc<Activity>,
    peers: Arc<dyn Peers>,
    leases: Arc<Leases>,
    hasher: RandomState,
    /// Notifies purge listeners; unset in a standalone group.
    purge_notifier: OnceLock<PurgeNotifier>,
}

/// The state of a key-value group apart from its entries.
#[derive(Default)]
struct KeyValueEngine {
    /// Only in an Owned group.
    share: Option<Share>,
    /// True while this node is in sync. Valid only while it holds a lease.
    is_whole: AtomicBool,
    /// The number of lease expiries. A copy that spans one is incomplete.
    lapses: AtomicU64,
    memory: Mutex<SyncHistory>,
    /// Locked while entries change, so that the log and the entries agree. Only a store's lock is taken inside it.
    changes: Mutex<ChangeLog>,
    unfinished: UnfinishedChanges,
    outgoing_copies: OutgoingCopies,
    turns: GivenTurns,
    update_turns: GivenTurns,
    /// The callers on this node that update keys.
    updates: KeyQueues,
    /// The nodes waiting for an update lock from this owner. Without a queue, local callers would always win.
    update_turn_waiters: KeyQueues,
    turn_flights: TurnFlights,
    /// The resync task. It ends with the group.
    keeper: Mutex<Option<AbortOnDropHandle<()>>>,
}

/// What this node knows about when it was last in sync.
#[derive(Debug, Default)]
struct SyncHistory {
    /// When this node was last known to be in sync; `None`: never, or unknown.
    complete_at: Option<Instant>,
    /// The version of its membership at that time, or of an earlier one.
    version: Version,
    /// True if it has been in sync at some time since the process started.
    remembers: bool,
    /// What it waits for, as shown to users.
    waits_for: String,
}

impl KeyValueEngine {
    fn new(settings: &Settings) -> Self {
        let share = (!settings.is_replicated()).then(|| Share::new(settings.copies));
        KeyValueEngine { share, ..Self::default() }
    }

    /// True if this node may serve Gets locally, provided that it holds a lease (W4).
    #[inline]
    fn may_answer(&self) -> bool {
        rules::may_answer_locally(self.is_whole.load(Ordering::Acquire))
    }

    /// Blocks all changes of entries until the guard is dropped.
    fn lock_changes(&self) -> MutexGuard<'_, impl Sized> {
        self.changes.lock()
    }

    /// Forgets everything about entries that are being dropped.
    fn forget(&self) {
        let mut memory = self.memory.lock();
        (memory.complete_at, memory.remembers) = (None, false);
        self.unfinished.clear();
    }

    fn lapse(&self) {
        // This lock is also held when the node is marked as in sync.
        let mut memory = self.memory.lock();
        // In this order, so that no copy is requested as if this node were still in sync after the expiry.
        self.is_whole.store(false, Ordering::Release);
        self.lapses.fetch_add(1, Ordering::AcqRel);
        "a read lease".clone_into(&mut memory.waits_for);
    }
}

impl KeyValueGroup {
    /// Creates an empty group. It serves Gets after the first [`KeyValueGroup::adopt`].
    pub(crate) fn new(
        settings: Settings,
        (peers, leases): (Arc<dyn Peers>, Arc<Leases>),
        (counters, activity): (Arc<Counters>, Arc<Activity>),
    ) -> Arc<Self> {
        Arc::new(KeyValueGroup {
            name: settings.name.clone(),
            engine: KeyValueEngine::new(&settings),
            state: ArcSwap::from_pointee(GroupState::new(settings, leases.clone())),
            update_lock: Mutex::new(()),
            adopted: watch::Sender::new(Version::PROVISIONAL),
            recent_requests: RecentKeys::new(leases.clock().now()),
            remove_permits: Arc::new(Semaphore::new(removal::MAX_WRITES)),
            list_permits: Arc::new(Semaphore::new(CONCURRENT_LISTS)),
            counters,
            activity,
            peers,
            leases,
            hasher: simulation::random_state(),
            purge_notifier: OnceLock::new(),
        })
    }

    #[cfg(test)]
    fn alone(settings: Settings) -> Arc<Self> {
        let statistics = (Arc::new(Counters::new()), Arc::new(Activity::new(simulation::random_state())));
        let group = Self::new(
            settings,
            (Arc::new(groupcache_cluster::peer::NoPeers), Leases::standalone()),
            statistics,
        );
        group.adopt(Arc::new(groupcache_cluster::view::View::alone("alone").unwrap()));
        group
    }

    /// Sets the notifier for later writes.
    pub(crate) fn set_notifier(&self, notifier: PurgeNotifier) {
        // Only the `Groups` that this group belongs to set it, once.
        let _ = self.purge_notifier.set(notifier);
    }

    /// Tells listeners of a write, after this node has applied it.
    fn notify_listeners(&self, what: &PurgeTarget, window: Duration) {
        let Some(notifier) = self.purge_notifier.get() else { return };
        notifier.notify(|| {
            let settings = self.settings();
            let aliases = settings.aliases.iter().map(|alias| Arc::from(&**alias));
            Purge {
                names: [self.name.clone()].into_iter().chain(aliases).collect(),
                what: what.clone(),
                window,
            }
        });
    }

    /// A call about this group to another node.
    fn call_to_peer<R>(&self, version: Version, deadline: Instant, request: R) -> Call<R> {
        Call { group: self.named(), version, deadline, request }
    }

    /// What this node is waiting for in order to get in sync, as shown to users; `None` if it is in sync.
    pub(crate) fn waiting_for(&self) -> Option<String> {
        let engine = &self.engine;
        if engine.is_whole.load(Ordering::Acquire) {
            return engine.share.as_ref()?.waiting_for();
        }
        let waits_for = engine.memory.lock().waits_for.clone();
        Some(if waits_for.is_empty() { "the other nodes".to_owned() } else { waits_for })
    }

    /// Records a lease expiry. The entries are retained, and verified once the lease is regained. `distrust`: this node
    /// cannot tell when its lease ended.
    fn note_lease_expiry(&self, engine: &KeyValueEngine, distrust: bool) {
        engine.lapse();
        if distrust {
            engine.memory.lock().complete_at = None;
        }
    }

    /// Resets the engine, because this node may cache nothing in the current view.
    fn reset_engine(&self, engine: &KeyValueEngine) {
        engine.lapse();
        engine.forget();
        engine.changes.lock().forget();
    }

    /// Starts the resync task, unless it is running.
    fn start_resync(self: &Arc<Self>) {
        let engine = &self.engine;
        if self.leases.is_standalone() {
            // A standalone process cannot miss a write.
            engine.is_whole.store(true, Ordering::Release);
            engine.share.iter().for_each(Share::complete_alone);
            return;
        }
        let mut task = engine.keeper.lock();
        if task.is_none()
            && let Ok(runtime) = Handle::try_current()
        {
            let group = Arc::downgrade(self);
            *task = Some(AbortOnDropHandle::new(runtime.spawn(async move {
                futures::join!(keeper::keep(group.clone()), share::keep(group));
            })));
        }
    }

    /// Handles a peer's request about this key-value group.
    pub(crate) async fn answer_question(
        self: &Arc<Self>,
        asker: &str,
        question: ReplicaQuestion,
        deadline: Instant,
    ) -> ReplicaAnswer {
        let engine = &self.engine;
        match question {
            ReplicaQuestion::Standing => ReplicaAnswer::Standing(self.standing(engine, asker)),
            ReplicaQuestion::Part { copy, part, share } => {
                let part = self.copy_part(copy, part, (asker, share.as_ref()));
                part.map_or(ReplicaAnswer::NotWhole, ReplicaAnswer::Part)
            }
            ReplicaQuestion::Read(key) => {
                self.leases.wait_after_change(deadline).await;
                self.read_here(engine, &key).map_or(ReplicaAnswer::NotWhole, ReplicaAnswer::Reading)
            }
            ReplicaQuestion::ChangesWithin(time) => {
                self.changes_within(engine, time).map_or(ReplicaAnswer::NotWhole, ReplicaAnswer::Changes)
            }
            ReplicaQuestion::List(range) => {
                self.leases.wait_after_change(deadline).await;
                self.list_here(range).await
            }
            ReplicaQuestion::Turn(key) => self.turn_here(&key, Origin::Peer, answer_time(deadline)).await,
            ReplicaQuestion::UpdateTurn(key) => self.update_turn_here(&key, answer_time(deadline)).await,
            ReplicaQuestion::Fill(filling) => self.fill_here(filling, deadline).await,
            ReplicaQuestion::Extend { key, token } => self.extend_here(&key, &token),
            ReplicaQuestion::Finished(numbers) => {
                engine.unfinished.remove_all(&numbers);
                ReplicaAnswer::Done
            }
        }
    }

    /// The longest time that a purge of this group may take on one node.
    fn window(&self) -> Duration {
        self.state.load().settings.purge_timeout
    }
}
