//! A group without a loader: all nodes change its entries together. A node is *whole* while it has missed no change. In
//! a Replicated group it then holds all entries, and answers Gets by itself. In an Owned group it holds a `share`.
//!
//! * `changes`: the order of changes. `change`: a Set, Remove or Flush at its coordinator. `apply`: the same at every
//!   node. `finish`: completes the changes of coordinators that died.
//! * `answer`: Gets, answered by this node or by another one that holds the whole group.
//! * `keeper`: makes sure that this node holds the whole group. `copy`: copies the group from another node.
//! * `turns`: an owner lets one caller in the cluster fill a missing key in, or update it. `filling`: how callers get
//!   that turn.
//! * `update`: atomic changes, which depend on the present value. `key_queues`: their callers wait for each other.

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
use crate::loader::Loader;
use crate::replica::{ReplicaAnswer, ReplicaQuestion};
use crate::rules;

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

/// The state of such a group beside its entries.
#[derive(Default)]
pub(super) struct WholeGroup {
    /// Only in an Owned group.
    share: Option<Share>,
    /// True while this node is whole. Counts only while it has grants.
    is_whole: AtomicBool,
    /// How often the grants have run out. A copy that was in progress then is not complete.
    lapses: AtomicU64,
    memory: Mutex<Memory>,
    /// Locked while entries change, so that the log and the entries agree. Only a store's lock is taken inside it.
    changes: Mutex<ChangeLog>,
    unfinished: UnfinishedChanges,
    outgoing_copies: OutgoingCopies,
    turns: GivenTurns,
    update_turns: GivenTurns,
    /// The callers at this node that update keys.
    updates: KeyQueues,
    /// The nodes that wait for an update turn of this owner. Without an order, its own callers would always be first.
    update_turn_waiters: KeyQueues,
    turn_flights: TurnFlights,
    /// The task that keeps the group whole. It ends with the group.
    keeper: Mutex<Option<AbortOnDropHandle<()>>>,
}

/// What this node knows of its own past.
#[derive(Debug, Default)]
struct Memory {
    /// When this node last held the whole group for certain; `None`: never, or it cannot tell.
    complete_at: Option<Instant>,
    /// The version of its membership at that time, or of an earlier one.
    version: Version,
    /// True if it has held the whole group since its process began.
    remembers: bool,
    /// What it waits for, as shown to users.
    waits_for: String,
}

impl WholeGroup {
    /// The state for a group with these settings; `None` if the group has a loader.
    pub(super) fn of(settings: &Settings, loader: &dyn Loader) -> Option<Self> {
        let share = (!settings.is_replicated()).then(|| Share::new(settings.copies));
        (!loader.knows_values()).then(|| WholeGroup { share, ..Self::default() })
    }

    /// True if this node may answer by itself, provided that it has grants (W4).
    #[inline]
    pub(super) fn may_answer(&self) -> bool {
        rules::may_answer_whole(self.is_whole.load(Ordering::Acquire))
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
        // This lock is also held when the node is marked as whole.
        let mut memory = self.memory.lock();
        // In this order, so that no copy is requested as if this node were whole after the lapse.
        self.is_whole.store(false, Ordering::Release);
        self.lapses.fetch_add(1, Ordering::AcqRel);
        "the grants of the other nodes".clone_into(&mut memory.waits_for);
    }
}

impl Group {
    /// What this node waits for before it has its entries of the group, as shown to users; `None` if it has them, or if
    /// the group has a loader.
    #[must_use]
    pub fn waiting_for(&self) -> Option<String> {
        let whole = self.whole.as_ref()?;
        if whole.is_whole.load(Ordering::Acquire) {
            return whole.share.as_ref()?.waiting_for();
        }
        let waits_for = whole.memory.lock().waits_for.clone();
        Some(if waits_for.is_empty() { "the other nodes".to_owned() } else { waits_for })
    }

    /// True if the group has no loader.
    #[must_use]
    pub fn is_key_value(&self) -> bool {
        self.whole.is_some()
    }

    /// Notes that the grants have run out. The entries stay, and are checked once there are grants again. `distrust`:
    /// this node cannot tell when its grants ended.
    pub(super) fn lapse_whole(&self, whole: &WholeGroup, distrust: bool) {
        whole.lapse();
        if distrust {
            whole.memory.lock().complete_at = None;
        }
    }

    /// Forgets the whole group, because this node may keep nothing in the present view.
    pub(super) fn forget_whole(&self, whole: &WholeGroup) {
        whole.lapse();
        whole.forget();
        whole.changes.lock().forget();
    }

    /// Starts the task that keeps the group whole, unless it is running.
    pub(super) fn keep_whole(self: &Arc<Self>) {
        let Some(whole) = &self.whole else { return };
        if self.leases.is_standalone() {
            // A process that is its own whole cluster cannot miss a change.
            whole.is_whole.store(true, Ordering::Release);
            whole.share.iter().for_each(Share::complete_alone);
            return;
        }
        let mut task = whole.keeper.lock();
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
            && self.whole.is_none() == loader.knows_values()
    }

    /// Answers another node's question about this group.
    pub(crate) async fn answer_question(
        self: &Arc<Self>,
        asker: &str,
        question: ReplicaQuestion,
        deadline: Instant,
    ) -> ReplicaAnswer {
        let Some(whole) = &self.whole else { return ReplicaAnswer::NotWhole };
        match question {
            ReplicaQuestion::Standing => ReplicaAnswer::Standing(self.standing(whole, asker)),
            ReplicaQuestion::Part { copy, part, share } => {
                let part = self.copy_part(copy, part, (asker, share.as_ref()));
                part.map_or(ReplicaAnswer::NotWhole, ReplicaAnswer::Part)
            }
            ReplicaQuestion::Read(key) => {
                self.leases.wait_after_change(deadline).await;
                self.read_here(whole, &key).map_or(ReplicaAnswer::NotWhole, ReplicaAnswer::Reading)
            }
            ReplicaQuestion::ChangesWithin(time) => {
                self.changes_within(whole, time).map_or(ReplicaAnswer::NotWhole, ReplicaAnswer::Changes)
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
                whole.unfinished.remove_all(&numbers);
                ReplicaAnswer::Done
            }
        }
    }

    /// The longest time that a purge of this group may take at one node.
    fn window(&self) -> Duration {
        self.state.load().settings.purge_timeout
    }
}
