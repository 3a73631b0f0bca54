//! The lock of a group on one node, and the steps that change its layout under that lock.
//!
//! One lock covers the layout, the log and all changes of entries, so that no write is evaluated or applied under a
//! layout that has just been replaced. Each method here, in `admission` (commands at their primary) and in
//! `active_layout` (replication) is one atomic step. The `state` is not visible elsewhere.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::Origin;
use groupcache_cluster::expiry::after;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::settings::{Eviction, Settings};
use groupcache_cluster::stats::Stats;
use groupcache_cluster::watch;
use groupcache_store::value::Key;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::Instant;

use crate::layout::agreement::LeaseEnd;
use crate::layout::history::History;
use crate::layout::local_status::LocalStatus;
use crate::layout::placement::Placement;
use crate::layout::{Epoch, Instance, Layout};
use crate::memory::context::Context;
use crate::memory::manager::MemoryManager;
use crate::replica::state::ReplicaState;
use crate::replication::log::Log;
use crate::table::{Access, Found, Table};
use crate::wire::command::CallId;
use crate::wire::message::{MemoryStatus, Status};
use crate::write::callers::Callers;
use crate::write::router::Router;

pub(crate) mod active_layout;
pub(crate) mod admission;
mod state;

pub(crate) struct Replica {
    /// An expiring lease takes this lock while it holds that of the leases. So nothing that locks the leases, such as
    /// `covered_until`, may be called under it.
    state: Mutex<ReplicaState>,
    table: Arc<Table>,
    leases: Arc<Leases>,
    router: Arc<Router>,
    callers: Arc<Callers>,
    local: Arc<LocalStatus>,
    /// The epoch of the active layout.
    active: watch::Sender<Option<Epoch>>,
    /// Notified when commands that had to wait may be able to continue.
    changed: Notify,
    /// Notified when a stream has advanced.
    acknowledged: Notify,
    pub(crate) history: History,
}

impl Replica {
    pub(crate) fn new(
        table: Arc<Table>,
        leases: Arc<Leases>,
        router: Arc<Router>,
        callers: Arc<Callers>,
        local: Arc<LocalStatus>,
    ) -> Self {
        Replica {
            state: Mutex::new(ReplicaState::new(table.clone())),
            table,
            leases,
            router,
            callers,
            local,
            active: watch::Sender::new(None),
            changed: Notify::new(),
            acknowledged: Notify::new(),
            history: History::default(),
        }
    }

    /// Completes when a command that had to wait may be able to continue. Call it before the attempt, or a change
    /// between the attempt and the wait goes unnoticed.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// Completes the futures of [`Replica::changed`].
    pub(crate) fn wake_waiters(&self) {
        self.changed.notify_waiters();
    }

    /// Watches the epoch of the active layout.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Epoch>> {
        self.active.subscribe()
    }

    /// The active layout.
    pub(crate) fn placement(&self) -> Option<Arc<Placement>> {
        self.state.lock().placement()
    }

    /// The active layout, unless this node's lease has expired since its round.
    pub(crate) fn confirmed_placement(&self) -> Option<Arc<Placement>> {
        let state = self.state.lock();
        state.placement().filter(|_| state.agreement.is_confirmed())
    }

    pub(crate) fn is_confirmed(&self) -> bool {
        self.state.lock().agreement.is_confirmed()
    }

    pub(crate) fn may_read(&self) -> bool {
        self.state.lock().agreement.may_read()
    }

    pub(crate) fn has_pending_layout(&self) -> bool {
        self.state.lock().agreement.pending_epoch().is_some()
    }

    /// The part of this node's status that describes its layouts and its lease. The asker has the layout `known`.
    pub(crate) fn status(&self, known: Option<Epoch>) -> Status {
        let covered_until = self.leases.covered_until();
        let mut state = self.state.lock();
        let now = self.now();
        state.agreement.note_lease(covered_until);
        Status {
            memory: self.memory_status(&state),
            has_transferred: state.has_transferred,
            is_drained: state.log.as_ref().is_none_or(Log::is_drained),
            entries: self.table.contents().caches.main.entries(),
            ..state.agreement.status(known, self.leases.serves(now), now)
        }
    }

    fn memory_status(&self, state: &ReplicaState) -> MemoryStatus {
        let contents = self.table.contents();
        MemoryStatus {
            used: contents.caches.manual().size(),
            limit: contents.caches.manual().limit(),
            copies: (!contents.settings.is_replicated()).then_some(contents.settings.copies),
            may_evict: self.table.eviction() == Eviction::Allowed,
            is_migration_stalled: state.memory.as_ref().is_some_and(MemoryManager::is_migration_stalled),
        }
    }

    /// True if this node has refused entries of the migration, because it is full.
    pub(crate) fn has_refused_entries(&self) -> bool {
        self.state.lock().memory.as_ref().is_some_and(MemoryManager::has_refused)
    }

    /// Reports uses, deletes expired entries, and continues evictions.
    pub(crate) fn maintain_memory(&self) {
        self.with_memory(&mut self.state.lock(), MemoryManager::maintain);
    }

    /// Joins a round for at most `time`, and stops accepting writes. Returns false if this node may not join it.
    pub(crate) fn prepare(&self, epoch: Epoch, time: Duration) -> bool {
        let mut state = self.state.lock();
        let now = self.now();
        state.agreement.expire_round(now);
        state.agreement.prepare(epoch, self.leases.serves(now), after(now, time))
    }

    /// True if this round is open, and this node has held a lease since it began.
    pub(crate) fn has_lease_in(&self, epoch: Epoch) -> bool {
        self.state.lock().agreement.has_lease_in(epoch)
    }

    /// Stores the layout of the open round as pending, and stops serving. Returns false if that round is not open.
    pub(crate) fn install(&self, layout: Layout) -> bool {
        let covered_until = self.leases.covered_until();
        self.change(|state, now| {
            let is_installed = state.install(layout, now);
            state.agreement.note_lease(covered_until);
            is_installed
        })
    }

    /// Starts serving under the pending layout, if it has this epoch.
    pub(crate) fn activate(&self, epoch: Epoch) {
        self.change(|state, now| state.activate(epoch, now));
    }

    /// Leaves a round. A layout that it has installed stays pending.
    pub(crate) fn abort(&self, epoch: Epoch) {
        self.change(|state, _| state.agreement.abort(epoch));
    }

    /// Leaves a round whose coordinator has gone silent.
    pub(crate) fn expire_round(&self) {
        let has_expired = self.state.lock().agreement.expire_round(self.now());
        if has_expired {
            self.wake_waiters();
            self.local.note_change();
        }
    }

    /// Routes by a layout that other nodes have activated, while this node has no confirmed one of its own.
    pub(crate) fn follow(&self, layout: &Layout) {
        // Held while the routes change, so that they do not replace those of a newer layout that is being activated.
        let state = self.lock_in(layout.epoch);
        let agreement = &state.agreement;
        if self.router.epoch() == Some(layout.epoch)
            || agreement.is_confirmed()
            || agreement.pending_epoch().is_some()
        {
            return;
        }
        let placement = Placement::new(layout.clone(), agreement.instance(), &self.table.contents().settings);
        self.router.set_placement(Some(&Arc::new(placement)));
    }

    /// Gives a standalone process an empty layout. It has no other nodes to agree with.
    pub(crate) fn start_alone(&self, name: &str) {
        self.change(|state, now| {
            let epoch = state.agreement.next_epoch();
            state.agreement.prepare(epoch, true, now);
            let parent = state.agreement.active_epoch();
            state.install(Layout { parent, ..Layout::alone(name, epoch) }, now);
            state.activate(epoch, now);
        });
    }

    /// Records that this node is a member that may keep entries.
    pub(crate) fn join(&self) {
        self.change(|state, now| state.agreement.note_member(now));
    }

    /// Drops everything if this node has been such a member, because rounds no longer wait for it.
    pub(crate) fn leave(&self) {
        self.change(|state, _| {
            if state.agreement.is_member() {
                state.reset();
            }
        });
    }

    /// Continues as a new instance, which has nothing.
    pub(crate) fn reset(&self) {
        self.change(|state, _| state.reset());
    }

    /// Records when the lease ends unless it is renewed.
    pub(crate) fn note_lease(&self) {
        let covered_until = self.leases.covered_until();
        self.state.lock().agreement.note_lease(covered_until);
    }

    /// Records that no round can exclude this node until then, with or without a lease (L3).
    pub(crate) fn note_unfenceable(&self, until: Instant) {
        self.state.lock().agreement.note_unfenceable(self.now(), until);
    }

    /// Stops serving because the lease has expired (L2).
    pub(crate) fn note_expiry(&self, end: LeaseEnd) {
        let may_serve_stale = !self.leases.is_released();
        self.change(|state, _| state.note_expiry(end, may_serve_stale));
    }

    pub(crate) fn stop_serving_stale(&self) {
        let _state = self.state.lock();
        if self.table.contents().access == Access::Stale {
            self.table.set_access(Access::Closed);
        }
    }

    /// Records that clients track keys although this node is no listener yet.
    pub(crate) fn note_missed_notices(&self) {
        self.state.lock().has_missed_notices = true;
    }

    /// Answers a read from this node's entries, if it may.
    pub(crate) fn read(&self, key: &Key, origin: Origin) -> Option<Found> {
        self.state.lock().read(key, origin)
    }

    /// O7: true if this node has not received a call from its primary, and never will. The asker has the layout
    /// `known`.
    pub(crate) fn has_missed(&self, call: CallId, primary: Instance, sent_in: Epoch, known: Epoch) -> bool {
        self.lock_in(known).inboxes.has_missed(call, primary, sent_in)
    }

    /// O6: the keys of which this backup may have another value than their new primary.
    pub(crate) fn in_doubt_keys(&self) -> Vec<Key> {
        self.state.lock().in_doubt.iter().cloned().collect()
    }

    /// Records that the primary has replicated one of those keys again.
    pub(crate) fn note_rewritten(&self, key: &Key) {
        self.state.lock().in_doubt.remove(key);
    }

    pub(crate) fn configure(&self, settings: Settings) {
        // Two changes of the table must not overlap, or one would be lost.
        let mut state = self.state.lock();
        self.table.configure(settings);
        self.with_memory(&mut state, MemoryManager::settle);
    }

    pub(crate) fn stats(&self) -> Stats {
        // The evictions of caches that are being replaced would count twice.
        let _state = self.state.lock();
        self.table.stats()
    }

    /// The memory of the fill locks and the directory of hot copies.
    pub(crate) fn table_bytes(&self) -> usize {
        let state = self.state.lock();
        state.fill_locks.bytes() + state.log.as_ref().map_or(0, Log::directory_bytes)
    }

    fn now(&self) -> Instant {
        self.leases.clock().now()
    }

    /// Takes a step of memory management, if the active layout orders evictions.
    fn with_memory<T>(
        &self,
        state: &mut ReplicaState,
        step: impl FnOnce(&mut MemoryManager, &mut Context<'_>) -> T,
    ) -> Option<T> {
        let now = self.now();
        let memory = state.memory.as_mut()?;
        let mut context = Context {
            log: state.log.as_mut()?,
            table: &self.table,
            contents: &self.table.contents(),
            key_queues: &state.key_queues,
            current: None,
            may_write: state.agreement.may_write() && self.leases.serves(now),
            now,
        };
        let result = step(memory, &mut context);
        if memory.take_answers() {
            self.wake_waiters();
        }
        Some(result)
    }

    /// Changes the agreement or the layout, and tells all who depend on them.
    fn change<T>(&self, change: impl FnOnce(&mut ReplicaState, Instant) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state, self.now());
        let placement = state.placement();
        let epoch = placement.as_ref().map(|placement| placement.layout.epoch);
        // Published under the lock, so that two changes cannot reach the router in reverse order.
        let is_new = self.active.send_if_modified(|active| std::mem::replace(active, epoch) != epoch);
        if is_new {
            self.router.set_placement(placement.as_ref());
            if let Some(placement) = &placement {
                self.callers.keep_clocks_of(&placement.layout);
                self.history.record(placement);
            }
            self.local.note_change();
        }
        drop(state);
        self.wake_waiters();
        result
    }

    /// Takes the lock for a message of this epoch. Such a message can overtake the coordinator's `Activate`. Only nodes
    /// that have activated a layout use its epoch, so this one may activate it, too.
    fn lock_in(&self, epoch: Epoch) -> MutexGuard<'_, ReplicaState> {
        let state = self.state.lock();
        if state.agreement.pending_epoch() != Some(epoch) {
            return state;
        }
        drop(state);
        self.activate(epoch);
        self.state.lock()
    }
}
