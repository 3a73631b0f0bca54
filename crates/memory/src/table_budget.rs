//! The memory of tables that grow with traffic: records of invalidations, changes from feeds, and statistics.
//!
//! An invalidation must never wait or fail for memory, so a charge here is never refused. The tables have a guaranteed
//! part, and cached entries make room for the rest. To bound that, the tables of invalidations and feeds share a
//! ceiling, at which each merges its records and so invalidates more than was asked.
//!
//! Entries also leave extra room for a while: for overdrafts, and when the process is close to its limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use tokio::sync::Notify;

/// Growth is announced in steps of this size, because each announcement resizes caches.
const STEP_BYTES: usize = 256 << 10;

/// Even at the ceiling, a table may have a group's equal share of it divided by this. Otherwise the Removes of one
/// group would make the others lose their entries.
const MIN_SHARE_DIVISOR: usize = 4;

/// The extra room shrinks by 1/16 per second, so the next burst of a flood still finds it.
const ROOM_RETURN_DIVISOR: u64 = 16;

/// What a table is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Table {
    /// Records of purged keys, tags and prefixes, and of purges that are yet to be delivered.
    Invalidations,
    /// The changes that a feed has read, but not yet invalidated.
    ChangeFeeds,
    /// What groups take beside their entries and invalidations. Each of these tables has a bound of its own.
    Groups,
    /// No table: values that exceed the working memory, because their calls could otherwise never continue.
    Overdrafts,
}

/// The budget. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub struct TableBudget(Arc<Counters>);

#[derive(Debug)]
struct Counters {
    /// By [`Table`].
    bytes: [AtomicUsize; 4],
    guaranteed: AtomicUsize,
    ceiling: AtomicUsize,
    min_share: AtomicUsize,
    margin: AtomicU64,
    extra_room: AtomicU64,
    grown: Notify,
}

impl TableBudget {
    /// A budget that guarantees any amount, and has no ceiling.
    #[must_use]
    pub fn unlimited() -> Self {
        TableBudget(Arc::new(Counters {
            bytes: Default::default(),
            guaranteed: AtomicUsize::new(usize::MAX),
            ceiling: AtomicUsize::new(usize::MAX),
            min_share: AtomicUsize::new(0),
            margin: AtomicU64::new(u64::MAX),
            extra_room: AtomicU64::new(0),
            grown: Notify::new(),
        }))
    }

    /// Sets how much the tables may take before entries have to make room.
    pub fn set_guaranteed(&self, bytes: u64) {
        self.0.guaranteed.store(usize::try_from(bytes).unwrap_or(usize::MAX), Ordering::Relaxed);
        self.0.grown.notify_one();
    }

    /// Sets the ceiling to this much above the guaranteed part, on a node where this many groups have invalidations.
    pub fn set_ceiling(&self, extra_bytes: u64, groups: usize) {
        let extra_bytes = usize::try_from(extra_bytes).unwrap_or(usize::MAX);
        let ceiling = self.0.guaranteed.load(Ordering::Relaxed).saturating_add(extra_bytes);
        self.0.ceiling.store(ceiling, Ordering::Relaxed);
        self.0.min_share.store(ceiling / groups.max(1) / MIN_SHARE_DIVISOR, Ordering::Relaxed);
    }

    /// Sets how much overdrafts may take before entries have to make room.
    pub fn set_margin(&self, bytes: u64) {
        self.0.margin.store(bytes, Ordering::Relaxed);
    }

    /// Asks entries to leave at least this much memory free, beside the room for the [excess](Self::excess).
    pub fn request_room(&self, bytes: u64) {
        if self.0.extra_room.fetch_max(bytes, Ordering::Relaxed) < bytes {
            self.0.grown.notify_one();
        }
    }

    /// Gives a part of that room back to the entries. Call it once per second.
    pub fn return_room(&self) {
        let room = self.extra_room();
        let step = (room / ROOM_RETURN_DIVISOR).max(STEP_BYTES as u64);
        // A concurrent request only raises it, so this cannot underflow.
        self.0.extra_room.fetch_sub(step.min(room.saturating_sub(self.uncovered())), Ordering::Relaxed);
    }

    /// What is left of the room that was [requested](Self::request_room).
    #[must_use]
    pub fn extra_room(&self) -> u64 {
        self.0.extra_room.load(Ordering::Relaxed)
    }

    /// The bytes of all tables of one kind.
    #[must_use]
    pub fn bytes(&self, table: Table) -> usize {
        self.counter(table).load(Ordering::Relaxed)
    }

    /// The bytes beyond the guaranteed part.
    #[must_use]
    pub fn excess(&self) -> usize {
        let total = self.under_ceiling() + self.bytes(Table::Groups);
        total.saturating_sub(self.0.guaranteed.load(Ordering::Relaxed))
    }

    /// Whether more than half of the ceiling is in use. Records that are only nice to have should go then.
    #[must_use]
    pub fn is_low(&self) -> bool {
        self.under_ceiling() > self.0.ceiling.load(Ordering::Relaxed) / 2
    }

    /// Waits until the excess or the extra room may have grown.
    pub async fn growth(&self) {
        self.0.grown.notified().await;
    }

    /// A charge of no bytes yet.
    #[must_use]
    pub fn charge(&self, table: Table) -> TableCharge {
        TableCharge { budget: self.clone(), table, bytes: AtomicUsize::new(0) }
    }

    fn uncovered(&self) -> u64 {
        (self.bytes(Table::Overdrafts) as u64).saturating_sub(self.0.margin.load(Ordering::Relaxed))
    }

    fn under_ceiling(&self) -> usize {
        self.bytes(Table::Invalidations) + self.bytes(Table::ChangeFeeds)
    }

    fn counter(&self, table: Table) -> &AtomicUsize {
        &self.0.bytes[table as usize]
    }

    fn add(&self, table: Table, bytes: usize) {
        let before = self.counter(table).fetch_add(bytes, Ordering::Relaxed);
        if table == Table::Overdrafts {
            self.request_room(self.uncovered());
        } else if (before + bytes) / STEP_BYTES > before / STEP_BYTES {
            self.0.grown.notify_one();
        }
    }

    fn subtract(&self, table: Table, bytes: usize) {
        self.counter(table).fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// The memory of one table, which counts until this is dropped. Parts of the table may change it concurrently.
#[derive(Debug)]
pub struct TableCharge {
    budget: TableBudget,
    table: Table,
    bytes: AtomicUsize,
}

impl TableCharge {
    /// Its size.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Changes the size. The calls for one table must not overlap.
    pub fn resize(&self, bytes: usize) {
        self.resize_part(self.bytes(), bytes);
    }

    /// Records that a part of the table has changed its size.
    pub fn resize_part(&self, before: usize, after: usize) {
        if after > before {
            self.bytes.fetch_add(after - before, Ordering::Relaxed);
            self.budget.add(self.table, after - before);
        } else if after < before {
            self.bytes.fetch_sub(before - after, Ordering::Relaxed);
            self.budget.subtract(self.table, before - after);
        }
    }

    /// False if the table should merge its records instead of growing.
    #[must_use]
    pub fn may_grow(&self) -> bool {
        let counters = &self.budget.0;
        self.budget.under_ceiling() < counters.ceiling.load(Ordering::Relaxed)
            || self.bytes() < counters.min_share.load(Ordering::Relaxed)
    }
}

impl Drop for TableCharge {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    /// Catches: one group's Removes that leave the tables of the others no memory.
    #[test]
    fn at_the_ceiling_only_small_tables_may_grow() {
        let budget = TableBudget::unlimited();
        budget.set_guaranteed(2 << 20);
        budget.set_ceiling(6 << 20, 2);
        let large = budget.charge(Table::Invalidations);
        let small = budget.charge(Table::ChangeFeeds);
        large.resize(7 * MIB);
        assert!(budget.is_low() && large.may_grow());
        small.resize(MIB - 1);
        large.resize_part(0, 1);
        assert!(!large.may_grow() && small.may_grow());
        small.resize(MIB);
        assert!(!small.may_grow());
        drop(large);
        assert!(!budget.is_low() && small.may_grow());
    }

    #[test]
    fn growth_beyond_the_guaranteed_part_is_announced() {
        let budget = TableBudget::unlimited();
        budget.set_guaranteed(2 << 20);
        assert!(budget.growth().now_or_never().is_some());
        assert!(budget.growth().now_or_never().is_none());
        let charge = budget.charge(Table::Groups);
        charge.resize(3 * MIB);
        assert!(budget.growth().now_or_never().is_some());
        assert_eq!(budget.excess(), MIB);
        drop(charge);
        assert_eq!(budget.excess(), 0);
    }
}
