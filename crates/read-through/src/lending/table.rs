//! What the lender changes under its lock: the holders with a lease, and their invalidations in progress.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::lending::directory::{Directory, HolderId, Record};
use crate::lending::holder::{Holder, Queued};
use crate::lending::messages::Invalidation;
use crate::lending::pending::{PendingHolders, TrackedRemoves};

/// How often expired leases are freed, if anything happens at all.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// What a node has lent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LendingStats {
    /// The streams that have a lease now.
    pub leases: u64,
    /// The records of copies now.
    pub records: u64,
    /// The most records in the directory.
    pub max_records: u64,
    /// The copies lent so far.
    pub loans: u64,
    /// The invalidations and recalls for clients so far.
    pub invalidations: u64,
    /// How often the oldest loans were recalled, because the directory was full.
    pub recalls: u64,
    /// How often a client lost all its copies, because its invalidations piled up.
    pub overflows: u64,
    /// The leases that expired with an unacknowledged invalidation.
    pub timeouts: u64,
}

pub(super) struct HolderTable {
    /// When the lock was taken.
    pub(super) now: Instant,
    next_sweep: Instant,
    pub(super) holders: BTreeMap<HolderId, Arc<Holder>>,
    last_id: HolderId,
    /// The records that purges have taken from the directory, each until a sequence is acknowledged (N3).
    pub(super) unacknowledged: BTreeMap<Record, u64>,
    /// The entries for them in the holders' queues. A key that is borrowed and purged again has several.
    queued_records: usize,
    /// For each full segment that is not recalled yet, the sequence above those of its loans.
    pub(super) segment_ends: VecDeque<u64>,
    /// The recall of the oldest segment.
    pub(super) recall: PendingHolders,
    pub(super) tracked: TrackedRemoves,
    pub(super) stats: LendingStats,
}

/// The keys of a purge that one holder may have, and their records that have left the directory.
#[derive(Default)]
pub(super) struct HeldKeys {
    pub(super) keys: Vec<Key>,
    pub(super) records: Vec<Record>,
}

impl HolderTable {
    pub(super) fn new(now: Instant) -> Self {
        HolderTable {
            now,
            next_sweep: now,
            holders: BTreeMap::new(),
            last_id: 0,
            unacknowledged: BTreeMap::new(),
            queued_records: 0,
            segment_ends: VecDeque::new(),
            recall: PendingHolders::default(),
            tracked: TrackedRemoves::default(),
            stats: LendingStats::default(),
        }
    }

    pub(super) fn advance(&mut self, now: Instant) {
        self.now = now;
        if now >= self.next_sweep {
            self.next_sweep = now + SWEEP_INTERVAL;
            self.end_leases(|holder| holder.lease_end() <= now);
            self.tracked.forget_expired(now);
        }
    }

    pub(super) fn unused_id(&mut self) -> HolderId {
        loop {
            self.last_id = self.last_id.wrapping_add(1);
            if !self.holders.contains_key(&self.last_id) {
                return self.last_id;
            }
        }
    }

    /// The holders that have borrowed from a matching group.
    pub(super) fn holders_of(&self, matches: impl Fn(&str) -> bool) -> Vec<Arc<Holder>> {
        self.holders.values().filter(|holder| holder.has_group(&matches)).cloned().collect()
    }

    /// Finds the holders of keys. Beyond `max_unacknowledged`, records stay in the directory until they are recalled.
    pub(super) fn take_records(
        &self,
        directory: &Directory,
        group: &str,
        keys: &[Key],
        max_unacknowledged: usize,
    ) -> BTreeMap<HolderId, HeldKeys> {
        let mut found = BTreeMap::<HolderId, HeldKeys>::new();
        let mut room = max_unacknowledged.saturating_sub(self.queued_records);
        for key in keys {
            let hash = directory.hash(group, key.as_bytes());
            let mut records = directory.take(hash, room);
            let taken = records.len().min(room);
            room -= taken;
            if !is_off(Rule::KeepRecords) {
                records.extend(self.unacknowledged.range(hash.records()).map(|(record, _)| record));
            }
            if records.is_empty() {
                continue;
            }
            // A slice would keep the whole request in memory.
            let key = key.compact();
            for (at, record) in records.into_iter().enumerate() {
                let held = found.entry(record.holder()).or_default();
                if held.keys.last() != Some(&key) {
                    held.keys.push(key.clone());
                }
                held.records.extend((at < taken).then_some(record));
            }
        }
        found
    }

    pub(super) fn broadcast(
        &mut self,
        holders: &[Arc<Holder>],
        invalidation: &Invalidation,
    ) -> PendingHolders {
        let mut pending = PendingHolders::default();
        for holder in holders {
            self.send(holder, invalidation.clone(), &[], &mut pending);
        }
        pending
    }

    /// Sends an invalidation to a holder, unless its lease has expired.
    pub(super) fn send(
        &mut self,
        holder: &Arc<Holder>,
        invalidation: Invalidation,
        records: &[Record],
        pending: &mut PendingHolders,
    ) {
        if holder.lease_end() <= self.now {
            return;
        }
        let sequence = invalidation.sequence;
        pending.add(holder, sequence);
        self.unacknowledged.extend(records.iter().map(|record| (*record, sequence)));
        self.queued_records += records.len();
        self.stats.invalidations += 1;
        if holder.send(invalidation, records) == Queued::Collapsed {
            self.stats.overflows += 1;
        }
    }

    pub(super) fn acknowledge(&mut self, holder: &Holder, sequence: u64) {
        holder.acknowledge(sequence, |record| {
            self.queued_records -= 1;
            // The key may have been lent and invalidated again since.
            if self.unacknowledged.get(&record).is_some_and(|last| *last <= sequence) {
                self.unacknowledged.remove(&record);
            }
        });
    }

    pub(super) fn end_leases(&mut self, is_over: impl Fn(&Holder) -> bool) {
        let over: Vec<_> = self.holders.values().filter(|holder| is_over(holder)).cloned().collect();
        for holder in over {
            self.stats.timeouts += u64::from(holder.is_behind());
            self.end_lease(&holder);
        }
    }

    /// The holder's records in the directory are left to later purges and rotations.
    pub(super) fn end_lease(&mut self, holder: &Holder) {
        self.holders.remove(&holder.id);
        holder.end(self.now);
        self.acknowledge(holder, u64::MAX);
    }
}
