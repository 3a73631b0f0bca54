//! The leases and loans of all clients of a node.
//!
//! One counter orders loans and invalidations. A loan takes its sequence before it checks the entry, and a purge after
//! it has dropped the entry. So a loan of the old value has the lower sequence (N2).
//!
//! Lock order: the table, then one holder or one shard of the directory. A loan takes the table only if the directory
//! is nearly full. The clock is read under the table's lock, so a purge that sees a lease expired has queued its
//! invalidation before the next renewal.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use groupcache_cluster::leases::Leases;
use groupcache_cluster::peer::{ClientCopies, KeyPositions, LeaseSecret, PurgeTarget, RemoveId, Resume};
use groupcache_cluster::simulation::{Rule, is_off};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

use crate::lending::budget::Budget;
use crate::lending::directory::{Directory, Subject};
use crate::lending::holder::Holder;
use crate::lending::messages::{Copies, Invalidation, MAX_LEASE, RESUMABLE_LEASE};
use crate::lending::pending::PendingHolders;
use crate::lending::table::{HeldKeys, HolderTable, LendingStats, Recall};

/// How long the answer to a purge waits for clients. Most acknowledge by then, which saves a round trip between nodes.
const ANSWER_DELAY: Duration = Duration::from_millis(10);

/// A recall covers 1/8 of the records. It starts when 1/8 of the directory is free, which lasts until it is done.
const RECALL_DIVISOR: usize = 8;

/// Whether a client's token still allows all groups that it has borrowed from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rights {
    Kept,
    Lost,
}

/// Lends the entries of a node's groups to clients, and invalidates their copies.
pub struct Lender {
    pub(super) leases: Arc<Leases>,
    budget: Arc<Budget>,
    /// Created by the first loan.
    directory: OnceLock<Directory>,
    sequence: AtomicU64,
    loans: AtomicU64,
    is_stopping: AtomicBool,
    pub(super) is_predecessor_ruled_out: Arc<AtomicBool>,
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
        let budget = Arc::new(Budget::new());
        Arc::new(Lender {
            table: Mutex::new(HolderTable::new(leases.clock().now(), budget.clone())),
            leases,
            budget,
            directory: OnceLock::new(),
            sequence: AtomicU64::new(0),
            loans: AtomicU64::new(0),
            is_stopping: AtomicBool::new(false),
            is_predecessor_ruled_out: Arc::default(),
        })
    }

    /// Sets the memory for the directory and for invalidations in progress. Without any, no lease is granted.
    pub fn set_budget(&self, bytes: u64) {
        self.budget.set_limit(usize::try_from(bytes).unwrap_or(usize::MAX));
    }

    /// The part of that memory which is in use.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.budget.used(self.directory.get().map_or(0, Directory::records)) as u64
    }

    /// The current numbers.
    #[must_use]
    pub fn stats(&self) -> LendingStats {
        let table = self.table();
        LendingStats {
            leases: table.holders.values().filter(|holder| table.now < holder.lease_end()).count() as u64,
            records: self.directory.get().map_or(0, Directory::records) as u64,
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
            let mut table = self.table();
            for holder in table.holders_of(|_| true) {
                table.end_lease(&holder);
            }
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
        let keys = pending.keys();
        self.table().tracked.insert(id, pending, self.budget.max_tracked_bytes());
        ClientCopies::Held(remaining, keys)
    }

    /// Answers a coordinator that asks again about [`ClientCopies::Held`].
    #[must_use]
    pub fn report_again(&self, id: RemoveId) -> ClientCopies {
        // This also ends the wait after `ClientCopies::OfPredecessor`, which is not tracked.
        if self.is_predecessor_ruled_out.load(Ordering::Acquire) && self.directory.get().is_none() {
            return ClientCopies::Dropped;
        }
        let table = &mut *self.table();
        table.tracked.report(id, table.now).unwrap_or(ClientCopies::Held(MAX_LEASE, KeyPositions::ALL))
    }

    /// Ends a lease whose client has asked another node to resume it, and so serves none of its copies (N12).
    pub fn release_moved(&self, request: Resume) {
        let mut table = self.table();
        if let Some(holder) = table.resume(request) {
            table.end_lease(&holder);
        }
    }

    /// How much longer the leases of an earlier process of this node may be valid (N8).
    #[must_use]
    pub fn predecessor_leases(&self) -> Option<Duration> {
        if self.is_predecessor_ruled_out.load(Ordering::Acquire) {
            return None;
        }
        let remaining = MAX_LEASE.checked_sub(self.leases.uptime())?.min(self.leases.predecessor_lease());
        (!remaining.is_zero() && !is_off(Rule::AwaitPredecessor)).then_some(remaining)
    }

    /// Records that no earlier process of this node holds a read lease, and so none of its clients does (N5, N8).
    pub fn rule_out_predecessor(&self) {
        self.is_predecessor_ruled_out.store(true, Ordering::Release);
    }

    pub(super) fn add_holder(&self, secret: LeaseSecret) -> Arc<Holder> {
        let mut table = self.table();
        table.add_holder(secret, self.sequence.load(Ordering::SeqCst))
    }

    pub(super) fn resume(&self, request: Resume) -> Option<Arc<Holder>> {
        self.table().resume(request)
    }

    /// Extends a lease. Returns its length, which ends within this node's own lease (N5).
    pub(super) fn renew(&self, holder: &Holder, attempt: u64, rights: Rights) -> Duration {
        let mut table = self.table();
        let own = self.leases.remaining(table.now);
        let length = if is_off(Rule::NestedLease) { MAX_LEASE } else { own.min(RESUMABLE_LEASE) };
        let has_expired = holder.lease_end() <= table.now;
        if length.is_zero()
            || !self.lends()
            || !holder.is_on_stream(attempt)
            || (rights == Rights::Lost && !has_expired)
        {
            return Duration::ZERO;
        }
        if has_expired {
            table.stats.timeouts += u64::from(holder.take_timeout());
            // The client continues without any copies, so that it can still borrow from its other groups.
            if rights == Rights::Lost {
                holder.leave_groups();
                holder.send(Invalidation::of_everything(self.next_sequence()), table.now);
                table.stats.invalidations += 1;
            }
        }
        holder.extend(table.now + length);
        length
    }

    /// Records that a holder is about to get a copy (N1). Returns the sequence of the loan; `None` if it gets none.
    pub(super) fn record<'a>(
        &self,
        holder: &Holder,
        attempt: u64,
        group: &str,
        key: &[u8],
        tags: impl Iterator<Item = &'a str>,
    ) -> Option<u64> {
        // In this order, `stop` either finds the holder or is seen here, and a recall finds it or precedes the loan.
        if !holder.join(attempt, group) || !self.lends() {
            return None;
        }
        let max_records = self.budget.max_records();
        let directory = self.directory.get_or_init(|| Directory::new(max_records));
        self.make_room(directory, max_records - max_records / RECALL_DIVISOR);
        let sequence = self.sequence.fetch_add(1, Ordering::SeqCst);
        let insert = |subject: Subject<'_>| {
            let is_over_share = matches!(subject, Subject::Tag(_))
                && directory.tag_records() >= self.budget.max_tag_records();
            let has_room = directory.records() < max_records && !is_over_share;
            directory.insert(directory.hash(group, subject), holder.id, sequence, has_room)
        };
        for tag in tags {
            if !insert(Subject::Tag(tag)) && !insert(Subject::AnyTag) {
                return None;
            }
        }
        insert(Subject::Key(key)).then_some(sequence)
    }

    pub(super) fn count_loan(&self) {
        self.loans.fetch_add(1, Ordering::Relaxed);
    }

    /// Forgets the holder for the keys and tags whose invalidations it has handled.
    pub(super) fn acknowledge(&self, holder: &Holder, sequence: u64) {
        let handled = holder.acknowledge(sequence);
        let Some(directory) = self.directory.get() else { return };
        // If another holder gets this id meanwhile, its loans have higher sequences, and so stay recorded.
        for Invalidation { sequence, copies } in handled {
            let Copies::Purged { group, what } = copies else { continue };
            match what {
                PurgeTarget::Keys(keys) => {
                    for key in keys.iter() {
                        directory.forget(
                            directory.hash(&group, Subject::Key(key.as_bytes())),
                            holder.id,
                            sequence,
                        );
                    }
                }
                PurgeTarget::Matching(selector) => {
                    for tag in selector.tags() {
                        directory.forget(directory.hash(&group, Subject::Tag(tag)), holder.id, sequence);
                    }
                }
                PurgeTarget::Group => {}
            }
        }
    }

    /// Ends the lease of a client that serves no copies, unless it has moved to another stream.
    pub(super) fn release(&self, holder: &Holder, attempt: u64) {
        let mut table = self.table();
        if holder.is_on_stream(attempt) {
            table.end_lease(holder);
        }
    }

    /// The lease stays, because the client may not have noticed (N3).
    pub(super) fn close_stream(&self, holder: &Holder, attempt: u64) {
        let table = self.table();
        if holder.is_on_stream(attempt) {
            holder.close_stream(table.now);
        }
    }

    /// Invalidates the copies that were borrowed under one name of a group, after this node has dropped its own (N2).
    pub(super) fn invalidate(&self, group: &str, what: &PurgeTarget, pending: &mut PendingHolders) {
        let Some(directory) = self.directory.get() else { return };
        let mut table = self.table();
        let group = Arc::<str>::from(group);
        let invalidation =
            |sequence, what| Invalidation { sequence, copies: Copies::Purged { group: group.clone(), what } };
        if let PurgeTarget::Keys(keys) = what {
            let found = table.holders_of_keys(directory, &group, keys);
            let sequence = self.next_sequence();
            for (id, HeldKeys { keys, positions }) in found {
                let holder = table.holders[&id].clone();
                table.send(
                    &holder,
                    invalidation(sequence, PurgeTarget::Keys(keys.into())),
                    positions,
                    pending,
                );
            }
        } else if !is_off(Rule::BroadcastTags) {
            let holders = match what {
                PurgeTarget::Matching(selector) if selector.prefixes().is_empty() => {
                    table.holders_of_tags(directory, &group, selector.tags())
                }
                _ => table.holders_of(|name| *name == *group),
            };
            // The records of keys stay, because only the holders know which copies match.
            let sequence = self.next_sequence();
            for holder in &holders {
                table.send(holder, invalidation(sequence, what.clone()), KeyPositions::ALL, pending);
            }
        }
    }

    /// Recalls the oldest loans if there are `threshold` records. Once no holder serves them (N3), it frees their
    /// records, a few shards at a time so that no loan or purge waits long.
    fn make_room(&self, directory: &Directory, threshold: usize) {
        while directory.records() >= threshold {
            let table = &mut *self.table();
            let Some(recall) = &mut table.recall else {
                let below = directory.end_of_oldest(RECALL_DIVISOR);
                let invalidation =
                    Invalidation { sequence: self.next_sequence(), copies: Copies::Below(below) };
                let holders = table.broadcast(&table.holders_of(|_| true), &invalidation);
                table.recall = Some(Recall { below, holders, shards: 0..directory.shards() });
                table.stats.recalls += 1;
                return;
            };
            if !recall.holders.is_done(table.now) && !is_off(Rule::KeepRecords) {
                return;
            }
            match recall.shards.next() {
                Some(shard) => directory.free_below(shard, recall.below),
                None => table.recall = None,
            }
        }
    }

    /// True if this node has memory for loans, and is not stopping.
    #[must_use]
    pub fn lends(&self) -> bool {
        !self.is_stopping.load(Ordering::SeqCst) && self.budget.max_records() >= RECALL_DIVISOR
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
