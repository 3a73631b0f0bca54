//! The leases and loans of all clients of a node.
//!
//! One counter orders loans and invalidations. A loan reads it before it is recorded, and an invalidation advances it
//! after it has found its holders. So an invalidation that finds a loan has the higher sequence (N2).
//!
//! Lock order: the table, then one holder or one shard of the directory. A loan takes the table only to rotate the
//! directory. The clock is read under the table's lock, so a lease that a purge has seen expired is never extended.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use groupcache_cluster::leases::Leases;
use groupcache_cluster::peer::{ClientCopies, PurgeTarget, RemoveId};
use groupcache_cluster::simulation::{Rule, is_off};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};

use crate::lending::budget::Budget;
use crate::lending::directory::{Directory, SEGMENTS};
use crate::lending::holder::Holder;
use crate::lending::messages::{Copies, Invalidation, MAX_LEASE};
use crate::lending::pending::PendingHolders;
use crate::lending::table::{HeldKeys, HolderTable, LendingStats};

/// How long the answer to a purge waits for clients. Most acknowledge by then, which saves a round trip between nodes.
const ANSWER_DELAY: Duration = Duration::from_millis(10);

/// Lends the entries of a node's groups to clients, and invalidates their copies.
pub struct Lender {
    pub(super) leases: Arc<Leases>,
    budget: Arc<Budget>,
    /// Created by the first loan.
    directory: OnceLock<Directory>,
    sequence: AtomicU64,
    loans: AtomicU64,
    is_stopping: AtomicBool,
    table: Mutex<HolderTable>,
}

impl std::fmt::Debug for Lender {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lender").finish_non_exhaustive()
    }
}

impl Lender {
    /// A lender whose leases end before this node's own.
    #[must_use]
    pub fn new(leases: Arc<Leases>) -> Arc<Self> {
        Arc::new(Lender {
            table: Mutex::new(HolderTable::new(leases.clock().now())),
            leases,
            budget: Arc::new(Budget::new()),
            directory: OnceLock::new(),
            sequence: AtomicU64::new(0),
            loans: AtomicU64::new(0),
            is_stopping: AtomicBool::new(false),
        })
    }

    /// Sets the memory for the directory and for invalidations in progress. Without any, no lease is granted.
    pub fn set_budget(&self, bytes: u64) {
        self.budget.set_limit(usize::try_from(bytes).unwrap_or(usize::MAX));
    }

    /// The current numbers.
    #[must_use]
    pub fn stats(&self) -> LendingStats {
        let table = self.table();
        LendingStats {
            leases: table.holders.len() as u64,
            records: (self.directory.get().map_or(0, Directory::records) + table.unacknowledged.len()) as u64,
            max_records: self.budget.max_records() as u64,
            loans: self.loans.load(Ordering::Relaxed),
            ..table.stats
        }
    }

    /// Stops lending for good, recalls all copies, and waits until no client serves one. Only then may this process
    /// release its own lease (N7).
    pub async fn stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        let mut pending = {
            let mut table = self.table();
            let holders = table.holders_of(|_| true);
            table.broadcast(&holders, &Invalidation::of_everything(self.next_sequence()))
        };
        if !is_off(Rule::AwaitBeforeRelease) {
            pending.wait(self.leases.clock()).await;
            self.table().end_leases(|_| true);
        }
    }

    /// What to tell the coordinator of a purge with this window. Slow clients delay that only briefly, or the
    /// coordinator would fence this node (N4).
    pub async fn report(&self, id: RemoveId, mut pending: PendingHolders, window: Duration) -> ClientCopies {
        let clock = self.leases.clock();
        if !pending.is_empty() {
            let _ = Box::pin(timeout(ANSWER_DELAY.min(window / 10), pending.wait(clock))).await;
        }
        let remaining = pending.remaining(clock.now());
        if remaining.is_zero() {
            return self.predecessor_leases().map_or(ClientCopies::Dropped, ClientCopies::OfPredecessor);
        }
        self.table().tracked.insert(id, pending, self.budget.max_tracked_bytes());
        ClientCopies::Held(remaining)
    }

    /// Answers a coordinator that asks again about [`ClientCopies::Held`].
    #[must_use]
    pub fn report_again(&self, id: RemoveId) -> ClientCopies {
        let table = &mut *self.table();
        match table.tracked.remaining(id, table.now).unwrap_or(MAX_LEASE) {
            Duration::ZERO => ClientCopies::Dropped,
            remaining => ClientCopies::Held(remaining),
        }
    }

    /// How much longer the leases of an earlier process of this node may be valid (N8).
    pub(super) fn predecessor_leases(&self) -> Option<Duration> {
        let remaining = MAX_LEASE.checked_sub(self.leases.uptime())?.min(self.leases.predecessor_lease());
        (!remaining.is_zero() && !is_off(Rule::AwaitPredecessor)).then_some(remaining)
    }

    /// Extends a lease, or replaces it with a new one if it has expired. Returns its length, which ends within this
    /// node's own lease (N5).
    pub(super) fn renew(&self, lease: &mut Option<Arc<Holder>>) -> Duration {
        let mut table = self.table();
        let own = if is_off(Rule::NestedLease) { MAX_LEASE } else { self.leases.remaining(table.now) };
        let length = own.min(MAX_LEASE);
        if length.is_zero() || !self.lends() {
            return Duration::ZERO;
        }
        let lease_end = table.now + length;
        match lease {
            Some(holder) if table.now < holder.lease_end() => holder.extend(lease_end),
            _ => {
                let holder = Arc::new(Holder::new(table.unused_id(), lease_end, self.budget.clone()));
                table.holders.insert(holder.id, holder.clone());
                // Purges have skipped the client, and an answer with an old loan may still be on its way (N6).
                if lease.replace(holder.clone()).is_some() && !is_off(Rule::RecallAfterExpiry) {
                    table.broadcast(&[holder], &Invalidation::of_everything(self.next_sequence()));
                }
            }
        }
        length
    }

    /// Records that a holder is about to get a copy (N1). Returns the sequence of the loan; `None` if it gets none.
    pub(super) fn record(&self, holder: &Holder, group: &str, key: &[u8], now: Instant) -> Option<u64> {
        let directory = self.directory.get_or_init(Directory::new);
        if directory.needs_rotation(self.budget.max_records()) && !(self.lends() && self.rotate(directory)) {
            return None;
        }
        let sequence = self.sequence.load(Ordering::SeqCst);
        // In this order, `stop` either finds the holder or is seen here.
        if !holder.join(group, now) || !self.lends() {
            return None;
        }
        directory.insert(directory.hash(group, key), holder.id);
        Some(sequence)
    }

    pub(super) fn count_loan(&self) {
        self.loans.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn acknowledge(&self, holder: &Holder, sequence: u64) {
        self.table().acknowledge(holder, sequence);
    }

    /// Ends the lease of a client that serves no copies.
    pub(super) fn release(&self, holder: &Holder) {
        self.table().end_lease(holder);
    }

    /// Invalidates the copies that were borrowed under one name of a group, after this node has dropped its own (N2).
    pub(super) fn invalidate(&self, group: &str, what: &PurgeTarget, pending: &mut PendingHolders) {
        let Some(directory) = self.directory.get() else { return };
        let mut table = self.table();
        let group = Arc::<str>::from(group);
        let invalidation =
            |sequence, what| Invalidation { sequence, copies: Copies::Purged { group: group.clone(), what } };
        if let PurgeTarget::Keys(keys) = what {
            let found = table.take_records(directory, &group, keys, self.budget.max_unacknowledged());
            let sequence = self.next_sequence();
            for (id, HeldKeys { keys, records }) in found {
                if let Some(holder) = table.holders.get(&id).cloned() {
                    let invalidation = invalidation(sequence, PurgeTarget::Keys(keys.into()));
                    table.send(&holder, invalidation, &records, pending);
                }
            }
        } else if !is_off(Rule::BroadcastTags) {
            // The records stay, because only the holders know which copies match.
            let holders = table.holders_of(|name| *name == *group);
            let sequence = self.next_sequence();
            for holder in &holders {
                table.send(holder, invalidation(sequence, what.clone()), &[], pending);
            }
        }
    }

    /// Frees the oldest segment of the directory, and recalls the next one. Returns false while a holder may still
    /// serve copies from the oldest (N3).
    fn rotate(&self, directory: &Directory) -> bool {
        let table = &mut *self.table();
        if !directory.needs_rotation(self.budget.max_records()) {
            return true;
        }
        if !table.recall.remaining(table.now).is_zero() && !is_off(Rule::KeepRecords) {
            return false;
        }
        directory.rotate();
        let sequence = self.next_sequence();
        table.segment_ends.push_back(sequence);
        if table.segment_ends.len() == SEGMENTS - 1
            && let Some(end) = table.segment_ends.pop_front()
        {
            let holders = table.holders_of(|_| true);
            table.recall = table.broadcast(&holders, &Invalidation { sequence, copies: Copies::Below(end) });
            table.stats.recalls += 1;
        }
        true
    }

    fn lends(&self) -> bool {
        !self.is_stopping.load(Ordering::SeqCst) && self.budget.max_records() >= SEGMENTS
    }

    /// The caller holds the table, so that each holder gets its invalidations in order.
    fn next_sequence(&self) -> u64 {
        self.sequence.fetch_add(1, Ordering::SeqCst) + 1
    }

    fn table(&self) -> MutexGuard<'_, HolderTable> {
        let mut table = self.table.lock();
        table.advance(self.leases.clock().now());
        table
    }
}
