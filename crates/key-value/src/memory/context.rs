//! The parts of the locked replica that reservations and evictions work on.

use std::collections::BTreeMap;

use groupcache_cluster::settings::Eviction;
use groupcache_ring::hash::xxh64;
use groupcache_store::cache::{ManualCache, Size};
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::recency::REPORTED_IDLE;
use crate::replication::log::Log;
use crate::table::{Contents, Table};
use crate::wire::memory::{LastUse, MemoryMessage};
use crate::write::key_queues::KeyQueues;

pub(crate) struct Context<'a> {
    pub(crate) log: &'a mut Log,
    pub(crate) table: &'a Table,
    pub(crate) contents: &'a Contents,
    pub(crate) key_queues: &'a KeyQueues,
    /// The key of the command that is being evaluated.
    pub(crate) current: Option<&'a Key>,
    /// False during a round, and without a lease.
    pub(crate) may_write: bool,
    pub(crate) now: Instant,
}

/// Why a node has an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Custody {
    Primary,
    /// It is a backup, or becomes one in the migration.
    Backup {
        primary: usize,
    },
    /// The entry is invalid or belongs elsewhere, so the node may drop it (E2).
    Stray,
}

impl<'a> Context<'a> {
    pub(super) fn cache(&self) -> ManualCache<'a> {
        self.contents.caches.manual()
    }

    pub(super) fn tick(&self) -> u32 {
        self.table.recency.tick()
    }

    pub(super) fn may_evict(&self) -> bool {
        self.table.eviction() == Eviction::Allowed
    }

    /// E3: true if a command has read the key, and may still write a value that depends on it.
    pub(super) fn is_pinned(&self, key: &[u8]) -> bool {
        let is_current = self.current.is_some_and(|current| current.as_bytes() == key);
        is_current || self.key_queues.is_pinned(key)
    }

    /// What the key's entry takes, even if it has expired.
    pub(super) fn stored_size(&self, key: &Key) -> Option<Size> {
        self.table.read_stored(key.as_bytes(), |entry| Size::of_entry(entry.charge()))
    }

    pub(super) fn custody(&self, key: &Key, version: Option<u64>) -> Custody {
        let hash = xxh64(key.as_bytes());
        let placement = self.log.placement();
        let (Some(me), Some(primary)) = (placement.me, placement.primary(hash)) else {
            return Custody::Stray;
        };
        if !self.contents.is_valid(key.as_bytes(), version) {
            Custody::Stray
        } else if primary == me {
            Custody::Primary
        } else if placement.recipients(hash).contains(&me) {
            Custody::Backup { primary }
        } else {
            Custody::Stray
        }
    }

    /// False if a command is using the key, or if its removal would wait for a failed node or an `avoided` one.
    pub(super) fn may_remove(&self, key: &[u8], avoided: &[usize]) -> bool {
        if self.log.is_pending(key) || self.is_pinned(key) {
            return false;
        }
        let placement = self.log.placement();
        let is_failing = |node: usize| self.log.stream(node).is_failing();
        if avoided.is_empty() && !(0..placement.layout.participants.len()).any(is_failing) {
            return true;
        }
        let hash = xxh64(key);
        let mut nodes = placement.primary(hash).into_iter().chain(self.log.awaited_nodes(hash));
        !nodes.any(|node| is_failing(node) || avoided.contains(&node))
    }

    /// Records uses at other nodes.
    pub(super) fn note_uses(&self, uses: &[LastUse]) {
        for LastUse { key, idle } in uses {
            self.cache().note_use(key.as_bytes(), *idle, self.tick());
        }
    }

    /// Tells the other replicas of the uses at this node.
    pub(super) fn report_uses(&mut self) {
        let placement = self.log.placement();
        let mut reports: BTreeMap<usize, Vec<LastUse>> = BTreeMap::new();
        for key in self.table.recency.take_uses() {
            let hash = xxh64(key.as_bytes());
            for node in placement.primary(hash).into_iter().chain(placement.recipients(hash)) {
                if Some(node) != placement.me && !self.log.stream(node).is_failing() {
                    reports.entry(node).or_default().push(LastUse { key: key.clone(), idle: REPORTED_IDLE });
                }
            }
        }
        for (node, uses) in reports {
            self.log.tell(node, MemoryMessage::Used(uses));
        }
    }
}
