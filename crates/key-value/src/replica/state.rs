//! The state under the replica's lock, and how it passes from one layout to the next.

use std::collections::BTreeSet;
use std::sync::Arc;

use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::settings::QuorumLoss;
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_cluster::stats::Count;
use groupcache_ring::hash::xxh64;
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::fill_locks::FillLocks;
use crate::layout::agreement::{Agreement, LeaseEnd};
use crate::layout::placement::Placement;
use crate::layout::{Epoch, Layout, LayoutChanged};
use crate::memory::manager::MemoryManager;
use crate::memory::reservations::RequestCount;
use crate::replication::inbox::Inboxes;
use crate::replication::log::{Change, Log};
use crate::table::{Access, Found, Table};
use crate::write::key_queues::KeyQueues;

pub(super) struct ReplicaState {
    table: Arc<Table>,
    pub(super) agreement: Agreement,
    /// The log of the active layout.
    pub(super) log: Option<Log>,
    /// `None` unless that layout orders evictions.
    pub(super) memory: Option<MemoryManager>,
    pub(super) inboxes: Inboxes,
    pub(super) key_queues: KeyQueues,
    pub(super) fill_locks: FillLocks,
    /// The keys with in-doubt writes, which other primaries must replicate again (O6).
    pub(super) in_doubt: BTreeSet<Key>,
    /// True if the targets of the migration have all entries of which this node is the primary.
    pub(super) has_transferred: bool,
    /// True if clients track keys although this node is no listener yet.
    pub(super) has_missed_notices: bool,
}

impl ReplicaState {
    pub(super) fn new(table: Arc<Table>) -> Self {
        ReplicaState {
            table,
            agreement: Agreement::new(),
            log: None,
            memory: None,
            inboxes: Inboxes::default(),
            key_queues: KeyQueues::default(),
            fill_locks: FillLocks::default(),
            in_doubt: BTreeSet::new(),
            has_transferred: false,
            has_missed_notices: false,
        }
    }

    /// The active layout.
    pub(super) fn placement(&self) -> Option<Arc<Placement>> {
        self.log.as_ref().map(|log| log.placement().clone())
    }

    /// The log, if the active layout has this epoch (O2).
    pub(super) fn log_in(&mut self, epoch: Epoch) -> Result<&mut Log, LayoutChanged> {
        self.log.as_mut().filter(|log| log.placement().layout.epoch == epoch).ok_or(LayoutChanged)
    }

    /// See [`MemoryManager::requests`].
    pub(super) fn requests(&self) -> RequestCount {
        self.memory.as_ref().map(MemoryManager::requests).unwrap_or_default()
    }

    /// Answers a read from this node's entries, if it may.
    pub(super) fn read(&self, key: &Key, origin: Origin) -> Option<Found> {
        let contents = self.table.contents();
        let at = self.table.lookup_time(&contents, origin)?;
        if let Some(((hit, metadata), source)) = self.table.look_up(&contents, key.as_bytes(), origin, at) {
            return Some(Found { item: Some(Item { entry: hit.entry(), metadata }), source });
        }
        let is_missing = contents.answers(key.as_bytes())
            && !self.is_being_written(key)
            && (contents.access == Access::Stale || !self.may_be_live_elsewhere(key));
        is_missing.then_some(Found { item: None, source: Source::Main })
    }

    /// A missing entry proves nothing while a write is pending: it may be an in-doubt write that the failed primary had
    /// committed, and that callers have seen (O6). Nor does one that has expired since an update read it, because the
    /// update may renew it.
    fn is_being_written(&self, key: &Key) -> bool {
        self.log.as_ref().is_none_or(|log| log.is_pending(key.as_bytes()))
            || self.key_queues.is_pinned(key.as_bytes())
    }

    /// O11: for a key without a live entry here, true if another replica may have one. Its TTL may end later there, or
    /// may have been renewed, and the delete that this node has applied may not have reached it.
    fn may_be_live_elsewhere(&self, key: &Key) -> bool {
        self.table.contents().orders_expiry()
            && (self.table.expiry(key.as_bytes()).is_some()
                || self.inboxes.is_delete_in_doubt(key)
                || self.in_doubt.contains(key))
    }

    /// Installs the layout of the open round, and stops serving. Returns false if that round is not open.
    pub(super) fn install(&mut self, layout: Layout, now: Instant) -> bool {
        if !self.agreement.is_open(layout.epoch) {
            return false;
        }
        // From now on other nodes may activate the layout, and commit writes that this node's entries lack.
        self.table.set_access(Access::Closed);
        // The round may continue a layout whose activation this node has missed.
        if let Some(parent) = layout.parent.and_then(|parent| self.agreement.activate(parent)) {
            self.advance(&parent, now);
        }
        // L5: the others have had a layout without this node, so any of its entries may have been overwritten.
        if self.agreement.active_epoch().is_some_and(|active| Some(active) != layout.parent) {
            self.drop_entries();
        }
        let placement = Placement::new(layout, self.agreement.instance(), &self.table.contents().settings);
        self.agreement.install(Arc::new(placement));
        true
    }

    /// Starts serving under the pending layout, if it has this epoch.
    pub(super) fn activate(&mut self, epoch: Epoch, now: Instant) {
        let Some(next) = self.agreement.activate(epoch) else { return };
        self.advance(&next, now);
        if self.agreement.may_read() {
            self.table.set_access(Access::Open);
        }
    }

    /// Moves every part of the state to the next layout. This is where a backup becomes the primary.
    fn advance(&mut self, next: &Arc<Placement>, now: Instant) {
        let placement = self.placement();
        let before = placement.as_ref().map(|placement| &placement.layout);
        if let Some(before) = before {
            self.in_doubt.extend(self.inboxes.advance(before, &next.layout));
        }
        if before.is_none() || next.layout.has_lost(self.agreement.instance()) {
            self.inboxes.note_gap(next.layout.epoch);
        }

        let keeps_entries = before.is_some_and(|before| before.generation == next.layout.generation);
        if !keeps_entries {
            if before.is_some() {
                self.table.counters.add(Count::Flushes);
            }
            self.table.clear();
            self.fill_locks.note_flush();
            self.in_doubt.clear();
        }
        self.table.advance(next);
        self.fill_locks.retain(|key| next.is_primary(xxh64(key.as_bytes())));
        self.has_transferred = false;
        match &mut self.log {
            Some(log) => log.advance(next.clone(), now),
            None => self.log = Some(Log::new(self.table.clone(), next.clone())),
        }
        let may_differ = keeps_entries && self.memory.as_ref().is_none_or(MemoryManager::is_repairing);
        self.memory = MemoryManager::new(next, &self.table.recency, may_differ);
        self.table.recency.has_work.notify_one();
        self.rewrite_own_in_doubt_keys(now);

        let listens_late = next.is_listener() && std::mem::take(&mut self.has_missed_notices);
        // A failed primary takes its last notices with it.
        let has_lost_notices = before.is_some_and(|before| has_lost_holder(before, &next.layout));
        if !keeps_entries || has_lost_notices || listens_late {
            self.table.announce(None);
        }
    }

    /// O6: the failed primary may have sent its last writes to this node only. If this node showed such a value and
    /// then failed too, the next primary would bring the old one back. So the value is hidden until it is replicated.
    fn rewrite_own_in_doubt_keys(&mut self, now: Instant) {
        let Some(log) = &mut self.log else { return };
        for key in std::mem::take(&mut self.in_doubt) {
            let hash = xxh64(key.as_bytes());
            if !log.placement().is_replica(hash) || is_off(Rule::RewriteDoubts) {
                continue;
            }
            if !log.placement().is_primary(hash) {
                self.in_doubt.insert(key);
                continue;
            }
            // A pending write replaces the value everywhere anyway.
            if !log.is_pending(key.as_bytes()) {
                let latest = log.latest(&key, now);
                self.table.write(&key, None, now);
                log.append(&key, Change::Write(latest), None, now);
            }
        }
    }

    /// Stops serving because the lease has expired. The entries are kept until a round shows whether they are current.
    pub(super) fn note_expiry(&mut self, end: LeaseEnd, may_serve_stale: bool) {
        let contents = self.table.contents();
        let serves_stale = may_serve_stale
            && contents.settings.on_quorum_loss == QuorumLoss::ServeStale
            && contents.access != Access::Closed;
        self.agreement.note_expiry(end);
        if !self.agreement.may_read() {
            self.table.set_access(if serves_stale { Access::Stale } else { Access::Closed });
        }
        self.table.announce(None);
    }

    /// Continues as a new instance, which has nothing.
    pub(super) fn reset(&mut self) {
        self.drop_entries();
        self.agreement = Agreement::new();
    }

    fn drop_entries(&mut self) {
        if self.table.contents().caches.both().any(|cache| cache.entries() > 0) {
            self.table.counters.add(Count::Lapses);
        }
        self.table.reset();
        self.agreement.discard_active();
        self.log = None;
        self.memory = None;
        self.inboxes = Inboxes::default();
        self.fill_locks = FillLocks::default();
        self.in_doubt.clear();
    }
}

/// True if a node with entries has failed between these layouts.
fn has_lost_holder(before: &Layout, next: &Layout) -> bool {
    // A migration completes only when all writes have committed, so the nodes that it drops have nothing outstanding.
    // With a vacant slot, the failure of its node leads to the same slots.
    if before.target == next.current && next.current.iter().all(|slot| !slot.has_failed) {
        return false;
    }
    let mut holders = before.participants.iter().filter(|participant| before.uses(&participant.name));
    holders.any(|holder| next.has_lost(holder.instance))
}
