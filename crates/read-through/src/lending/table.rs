//! What the lender changes under its lock: the holders, and their invalidations in progress.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::peer::{KeyPositions, LeaseSecret, Resume};
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::lending::budget::Budget;
use crate::lending::directory::{Directory, HolderId, Subject};
use crate::lending::holder::Holder;
use crate::lending::messages::Invalidation;
use crate::lending::pending::{PendingHolders, TrackedRemoves};
use crate::lending::queue::Queued;

/// How long a lease can be resumed after its stream has closed. Its client has usually died by then.
const RESUME_TIME: Duration = Duration::from_secs(30);

/// How often expired leases are freed, if anything happens at all.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// What a node has lent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LendingStats {
    /// The leases that are valid now.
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
    budget: Arc<Budget>,
    pub(super) holders: BTreeMap<HolderId, Arc<Holder>>,
    by_secret: BTreeMap<LeaseSecret, Arc<Holder>>,
    free_ids: BTreeSet<HolderId>,
    pub(super) recall: Option<Recall>,
    pub(super) tracked: TrackedRemoves,
    pub(super) stats: LendingStats,
}

/// A recall of the oldest loans, until their records are freed.
pub(super) struct Recall {
    pub(super) below: u64,
    pub(super) holders: PendingHolders,
    /// The shards of the directory that still have those records.
    pub(super) shards: Range<usize>,
}

/// The keys of a purge that one holder may have.
#[derive(Default)]
pub(super) struct HeldKeys {
    pub(super) keys: Vec<Key>,
    pub(super) positions: KeyPositions,
}

impl HolderTable {
    pub(super) fn new(now: Instant, budget: Arc<Budget>) -> Self {
        HolderTable {
            now,
            next_sweep: now,
            budget,
            holders: BTreeMap::new(),
            by_secret: BTreeMap::new(),
            free_ids: BTreeSet::new(),
            recall: None,
            tracked: TrackedRemoves::default(),
            stats: LendingStats::default(),
        }
    }

    pub(super) fn advance(&mut self, now: Instant) {
        self.now = now;
        if now >= self.next_sweep {
            self.next_sweep = now + SWEEP_INTERVAL;
            self.sweep();
            self.tracked.forget_expired(now);
        }
    }

    /// Forgets the holders that have neither a valid lease nor a stream, except the latest that may still resume.
    fn sweep(&mut self) {
        let mut detached = Vec::new();
        for holder in self.holders.values().filter(|holder| holder.lease_end() <= self.now) {
            self.stats.timeouts += u64::from(holder.take_timeout());
            if let Some(closed_at) = holder.closed_at() {
                detached.push((self.now - closed_at, holder.clone()));
            }
        }
        detached.sort_by_key(|(age, _)| *age);
        for (rank, (age, holder)) in detached.into_iter().enumerate() {
            if age >= RESUME_TIME || rank >= self.budget.max_detached() {
                self.end_lease(&holder);
            }
        }
    }

    pub(super) fn add_holder(&mut self, secret: LeaseSecret, first_sequence: u64) -> Arc<Holder> {
        let id = self.free_ids.pop_first().unwrap_or(self.holders.len() as HolderId);
        let holder = Arc::new(Holder::new(id, first_sequence, secret, self.now, self.budget.clone()));
        self.holders.insert(id, holder.clone());
        self.by_secret.insert(secret, holder.clone());
        holder
    }

    /// Takes a lease from its stream; `None` if it is unknown, or the request is outdated.
    pub(super) fn resume(&self, request: Resume) -> Option<Arc<Holder>> {
        let holder = self.by_secret.get(&request.secret)?;
        holder.resume(request.attempt).then(|| holder.clone())
    }

    /// The holders that have borrowed from a matching group.
    pub(super) fn holders_of(&self, matches: impl Fn(&str) -> bool) -> Vec<Arc<Holder>> {
        self.holders.values().filter(|holder| holder.has_group(&matches)).cloned().collect()
    }

    pub(super) fn holders_of_keys(
        &self,
        directory: &Directory,
        group: &str,
        keys: &[Key],
    ) -> BTreeMap<HolderId, HeldKeys> {
        let mut found = BTreeMap::<HolderId, HeldKeys>::new();
        for (position, key) in keys.iter().enumerate() {
            let holders = self.recorded(directory, group, Subject::Key(key.as_bytes()));
            if holders.is_empty() {
                continue;
            }
            // A slice would keep the whole request in memory.
            let key = key.compact();
            for id in holders {
                let held = found.entry(id).or_default();
                held.keys.push(key.clone());
                held.positions.insert(position);
            }
        }
        found
    }

    pub(super) fn holders_of_tags(
        &self,
        directory: &Directory,
        group: &str,
        tags: &[String],
    ) -> Vec<Arc<Holder>> {
        let mut ids = BTreeSet::from_iter(self.recorded(directory, group, Subject::AnyTag));
        for tag in tags {
            ids.extend(self.recorded(directory, group, Subject::Tag(tag)));
        }
        ids.iter().map(|id| self.holders[id].clone()).collect()
    }

    /// The holders on record. Those that have ended are removed from it.
    fn recorded(&self, directory: &Directory, group: &str, subject: Subject<'_>) -> Vec<HolderId> {
        let mut ids = Vec::new();
        directory.retain_holders(directory.hash(group, subject), |id, last_loan| {
            let is_current = self.holders.get(&id).is_some_and(|holder| holder.first_sequence <= last_loan);
            if is_current {
                ids.push(id);
            }
            is_current && !is_off(Rule::KeepRecords)
        });
        ids
    }

    pub(super) fn broadcast(
        &mut self,
        holders: &[Arc<Holder>],
        invalidation: &Invalidation,
    ) -> PendingHolders {
        let mut pending = PendingHolders::default();
        for holder in holders {
            self.send(holder, invalidation.clone(), KeyPositions::ALL, &mut pending);
        }
        pending
    }

    /// Sends an invalidation to a holder. If its lease has expired, nobody waits for it: its next renewal follows this
    /// invalidation (N6, N10).
    pub(super) fn send(
        &mut self,
        holder: &Arc<Holder>,
        invalidation: Invalidation,
        keys: KeyPositions,
        pending: &mut PendingHolders,
    ) {
        if self.now < holder.lease_end() {
            pending.add(holder, invalidation.sequence, keys);
        } else if is_off(Rule::InvalidateExpired) {
            return;
        }
        self.stats.invalidations += 1;
        if holder.send(invalidation, self.now) == Queued::Collapsed {
            self.stats.overflows += 1;
        }
    }

    /// Removes a holder that is in the table. Its records in the directory are left to later purges and recalls.
    pub(super) fn end_lease(&mut self, holder: &Holder) {
        self.holders.remove(&holder.id);
        self.free_ids.insert(holder.id);
        self.by_secret.remove(&holder.secret);
        holder.end(self.now);
    }
}
