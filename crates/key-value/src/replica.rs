//! The state of a group on one node that changes under one lock, and how it passes from one layout to the next.

use std::collections::BTreeSet;
use std::sync::Arc;

use groupcache_cluster::settings::QuorumLoss;
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_cluster::stats::Count;
use groupcache_ring::hash::xxh64;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::fill_locks::FillLocks;
use crate::layout::agreement::Agreement;
use crate::layout::placement::Placement;
use crate::layout::{Epoch, Layout};
use crate::previous::PreviousProtocol;
use crate::replication::inbox::Inboxes;
use crate::replication::log::{Change, Log};
use crate::table::{Access, Table};
use crate::write::key_queues::KeyQueues;

pub(crate) struct Replica {
    table: Arc<Table>,
    previous: Arc<dyn PreviousProtocol>,
    pub(crate) agreement: Agreement,
    /// That of the active layout.
    pub(crate) log: Option<Log>,
    pub(crate) inboxes: Inboxes,
    pub(crate) gates: KeyQueues,
    pub(crate) fill_locks: FillLocks,
    /// Keys that other primaries must replicate again (O6).
    pub(crate) doubts: BTreeSet<Key>,
    pub(crate) has_transferred: bool,
    /// True if clients track keys although this node is no listener yet.
    pub(crate) has_missed_notices: bool,
}

impl Replica {
    pub(crate) fn new(table: Arc<Table>, previous: Arc<dyn PreviousProtocol>) -> Self {
        Replica {
            table,
            previous,
            agreement: Agreement::new(),
            log: None,
            inboxes: Inboxes::default(),
            gates: KeyQueues::default(),
            fill_locks: FillLocks::default(),
            doubts: BTreeSet::new(),
            has_transferred: false,
            has_missed_notices: false,
        }
    }

    /// The log, if the active layout has this epoch.
    pub(crate) fn log_in(&mut self, epoch: Epoch) -> Option<&mut Log> {
        self.log.as_mut().filter(|log| log.placement.layout.epoch == epoch)
    }

    /// Installs the layout of the open round, and stops serving.
    pub(crate) fn install(&mut self, layout: Layout, now: Instant) -> bool {
        let placement = Placement::new(layout, self.agreement.instance, &self.table.contents().settings);
        if self.agreement.lease_in(placement.layout.epoch).is_none() {
            return false;
        }
        self.table.set_access(Access::Closed);
        let parent = placement.layout.parent;
        if let Some(pending) = parent.and_then(|parent| self.agreement.activate(parent)) {
            self.advance(&pending, now);
        }
        if self.agreement.active.as_ref().is_some_and(|active| Some(active.epoch()) != parent) {
            self.drop_entries();
        }
        self.agreement.install(Arc::new(placement));
        true
    }

    /// Starts serving under the pending layout, if it has this epoch.
    pub(crate) fn activate(&mut self, epoch: Epoch, now: Instant) -> bool {
        let Some(next) = self.agreement.activate(epoch) else { return false };
        self.advance(&next, now);
        if self.agreement.may_read() {
            self.table.set_access(Access::Open);
        }
        true
    }

    fn advance(&mut self, next: &Arc<Placement>, now: Instant) {
        let before = self.log.as_ref().map(|log| log.placement.clone());
        let keeps_entries = before.as_ref().is_some_and(|it| it.layout.generation == next.layout.generation);
        let mut has_lost_holder = false;
        if let Some(Placement { layout: before, .. }) = before.as_deref() {
            self.doubts.extend(self.inboxes.advance(before, &next.layout));
            // A migration completes only when all writes have committed.
            if before.target != next.layout.current {
                let mut holders = before.participants.iter().filter(|it| before.uses(&it.name));
                has_lost_holder = holders.any(|holder| next.layout.has_lost(holder.instance));
            }
        }
        if before.is_none() || next.layout.has_lost(self.agreement.instance) {
            self.inboxes.note_gap(next.layout.epoch);
        }
        if !keeps_entries {
            self.table.counters.add_many(Count::Flushes, u64::from(before.is_some()));
            self.table.clear();
            self.fill_locks.note_flush();
            self.doubts.clear();
        }
        if let Some(inheritance) = self.previous.stop().filter(|_| next.layout.inherits) {
            self.table.inherit(inheritance.caches, inheritance.highest_version);
            self.doubts.extend(inheritance.doubts);
        }
        self.table.advance(next);
        self.fill_locks.retain(|key| next.is_primary(xxh64(key.as_bytes())));
        self.has_transferred = false;
        match &mut self.log {
            Some(log) => log.advance(next.clone(), keeps_entries, now),
            None => self.log = Some(Log::new(self.table.clone(), next.clone())),
        }
        self.resolve_own_doubts(now);
        let has_missed = next.is_listener() && std::mem::take(&mut self.has_missed_notices);
        // A failed primary takes its last notices with it.
        if !keeps_entries || has_lost_holder || has_missed {
            self.table.announce(None);
        }
    }

    /// O6: a new primary shows a value that it may be alone in having only after it has replicated it.
    fn resolve_own_doubts(&mut self, now: Instant) {
        let Some(log) = &mut self.log else { return };
        self.doubts.retain(|key| {
            let hash = xxh64(key.as_bytes());
            if !log.placement.is_replica(hash) || is_off(Rule::RewriteDoubts) {
                return false;
            }
            let is_primary = log.placement.is_primary(hash);
            // A pending write replaces the value everywhere anyway.
            if is_primary && !log.is_pending(key) {
                let latest = log.latest(key, now);
                self.table.write(key, None, now);
                log.append(key, Change::Write(latest), None, now);
            }
            !is_primary
        });
    }

    /// Stops serving because the lease has expired. The entries are kept until a round shows whether they are current.
    pub(crate) fn note_expiry(&mut self, distrust: bool, may_serve_stale: bool) {
        let contents = self.table.contents();
        let serves_stale = may_serve_stale
            && contents.settings.on_quorum_loss == QuorumLoss::ServeStale
            && contents.access != Access::Closed;
        self.agreement.note_expiry(distrust);
        if !self.agreement.may_read() {
            self.table.set_access(if serves_stale { Access::Stale } else { Access::Closed });
        }
        self.table.announce(None);
    }

    /// Continues as a new instance, which has nothing.
    pub(crate) fn forget(&mut self, member_since: Option<Instant>) {
        self.drop_entries();
        self.agreement = Agreement::new();
        self.agreement.member_since = member_since;
    }

    fn drop_entries(&mut self) {
        let has_entries = self.table.contents().caches.both().any(|cache| cache.entries() > 0);
        self.table.counters.add_many(Count::Lapses, u64::from(has_entries));
        self.table.reset();
        (self.agreement.active, self.log) = (None, None);
        (self.inboxes, self.fill_locks) = Default::default();
        self.doubts.clear();
    }
}
