//! The key-value engine, for groups without a loader. All nodes apply each write together.
//!
//! A node is *in sync* while it has missed no write. In a Replicated group it then has all entries and serves Gets
//! locally. In an Owned group it has a partition (`share`).
//!
//! * `changes`: the order of writes. `change`: a Set, Remove or Flush on its coordinator. `apply`: the same on every
//!   node. `finish`: completes the writes of failed coordinators.
//! * `answer`: Gets, served locally or by a node that is in sync.
//! * `keeper`: resyncs this node. `copy`: copies the group from another node.
//! * `turns`: the fill and update locks that an owner grants to one caller in the cluster. `filling`: how callers
//!   acquire a fill lock.
//! * `update`: atomic read-modify-write operations. `key_queues`: queues their callers per key.
//!
//! Names in these modules say `whole` for in sync, `change` for write and `turn` for lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use groupcache_ring::Version;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::group::whole::changes::ChangeLog;
use crate::group::whole::copy::OutgoingCopies;
use crate::group::whole::filling::TurnFlights;
use crate::group::whole::finish::UnfinishedChanges;
use crate::group::whole::key_queues::KeyQueues;
use crate::group::whole::share::Share;
use crate::group::whole::turns::{GivenTurns, answer_time};
use crate::group::{Group, Origin, Settings};
use groupcache_cluster::loader::Loader;
use groupcache_cluster::replica::{ReplicaAnswer, ReplicaQuestion};
use groupcache_cluster::rules;

mod answer;
mod apply;
pub(super) mod change;
mod changes;
mod copy;
mod filling;
mod finish;
mod keeper;
mod key_queues;
pub(super) mod proposal;
mod share;
mod turns;
mod update;

pub use filling::{FillError, FillLock, GetOrLock};
pub use update::{Expiry, Update, UpdateError};

/// The state of a key-value group apart from its entries.
#[derive(Default)]
pub(super) struct KeyValueEngine {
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
    /// The state for a group with these settings; `None` if the group has a loader.
    pub(super) fn of(settings: &Settings, loader: &dyn Loader) -> Option<Self> {
        let share = (!settings.is_replicated()).then(|| Share::new(settings.copies));
        (!loader.knows_values()).then(|| KeyValueEngine { share, ..Self::default() })
    }

    /// True if this node may serve Gets locally, provided that it holds a lease (W4).
    #[inline]
    pub(super) fn may_answer(&self) -> bool {
        rules::may_answer_locally(self.is_whole.load(Ordering::Acquire))
    }

    /// Blocks all changes of entries until the guard is dropped.
    pub(super) fn lock_changes(&self) -> MutexGuard<'_, impl Sized> {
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

impl Group {
    /// What this node is waiting for in order to get in sync, as shown to users; `None` if it is in sync, or in a
    /// read-through group.
    #[must_use]
    pub fn waiting_for(&self) -> Option<String> {
        let engine = self.key_value.as_ref()?;
        if engine.is_whole.load(Ordering::Acquire) {
            return engine.share.as_ref()?.waiting_for();
        }
        let waits_for = engine.memory.lock().waits_for.clone();
        Some(if waits_for.is_empty() { "the other nodes".to_owned() } else { waits_for })
    }

    /// True for a key-value group, which has no loader.
    #[must_use]
    pub fn is_key_value(&self) -> bool {
        self.key_value.is_some()
    }

    /// Records a lease expiry. The entries are retained, and verified once the lease is regained. `distrust`: this node
    /// cannot tell when its lease ended.
    pub(super) fn note_lease_expiry(&self, engine: &KeyValueEngine, distrust: bool) {
        engine.lapse();
        if distrust {
            engine.memory.lock().complete_at = None;
        }
    }

    /// Resets the engine, because this node may cache nothing in the current view.
    pub(super) fn reset_engine(&self, engine: &KeyValueEngine) {
        engine.lapse();
        engine.forget();
        engine.changes.lock().forget();
    }

    /// Starts the resync task, unless it is running.
    pub(super) fn start_resync(self: &Arc<Self>) {
        let Some(engine) = &self.key_value else { return };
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

    /// True if a group with these settings and this loader would be of the same kind. The kind of a group never
    /// changes.
    pub(crate) fn has_same_kind(&self, settings: &Settings, loader: &dyn Loader) -> bool {
        let present = self.settings();
        (present.mode, present.copies) == (settings.mode, settings.copies)
            && self.key_value.is_none() == loader.knows_values()
    }

    /// Handles a peer's request about this key-value group.
    pub(crate) async fn answer_question(
        self: &Arc<Self>,
        asker: &str,
        question: ReplicaQuestion,
        deadline: Instant,
    ) -> ReplicaAnswer {
        let Some(engine) = &self.key_value else { return ReplicaAnswer::NotWhole };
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
