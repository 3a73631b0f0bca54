//! Counts what a node's groups take, and makes cached entries give room to the tables.
//!
//! Internal: shared between this project's crates, with no stable API.
//!
//! The tables first use their guaranteed part of the memory account. The read-through groups make room for the rest, in
//! proportion to their budgets. Key-value groups never do, because their entries cannot be loaded again. So what the
//! read-through groups cannot cover is taken from the working memory.

use std::sync::Arc;
use std::time::Duration;

use groupcache_memory::table_budget::{Table, TableCharge};
use groupcache_memory::working_memory::{Charge, Purpose};
use groupcache_read_through::{GroupTables, ReadThrough};
use tokio::time::{Instant, sleep, timeout_at};

use crate::group::Group;
use crate::groups::Groups;

/// The time between two rounds while the tables grow.
const MIN_INTERVAL: Duration = Duration::from_millis(5);

/// How often the tables without a charge of their own are measured, and how often old records are freed.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
const TRIM_INTERVAL: Duration = Duration::from_secs(5);

/// What a group takes from its start, and no table reports: its own fields, tasks, loader and metrics.
const GROUP_BYTES: usize = 64 << 10;

/// A store's pages grow in steps, which leaves gaps in the heap: up to 1/8 of a small store. The node's allowance for
/// gaps covers a few groups, but not dozens.
const GAPS_DIVISOR: u64 = 8;
const MAX_GAP_BYTES: u64 = 128 << 10;

/// The tables of invalidations and feeds may exceed the guaranteed part by 1/8 of the read-through groups' budgets.
const CEILING_DIVISOR: u64 = 8;

/// A cache makes room for at most 1/3 of its budget.
const MAX_ROOM_DIVISOR: u64 = 3;

/// Tables take at most half of the working memory, so that the node can still be reached.
const MAX_WORKING_DIVISOR: usize = 2;

/// The bytes that a node has counted, by use.
#[must_use]
pub fn usage(groups: &Groups) -> Vec<(&'static str, u64)> {
    let entries = groups.all().iter().map(|group| group.caches().memory().counted).sum();
    let mut usage = vec![("entries", entries), ("near_caches", groups.lender().bytes())];
    usage.extend(groups.memory().usage());
    usage
}

/// Keeps room for the tables, until this is dropped.
pub async fn make_room_forever(groups: Arc<Groups>) {
    let mut tables = NodeTables::new(groups);
    let mut trim_at = Instant::now();
    loop {
        if trim_at <= Instant::now() {
            tables.trim();
            trim_at = Instant::now() + TRIM_INTERVAL;
        }
        tables.measure();
        tables.groups.memory().tables.return_room();
        tables.make_room();
        let measure_at = Instant::now() + MEASURE_INTERVAL;
        while timeout_at(measure_at, tables.groups.memory().tables.growth()).await.is_ok() {
            tables.make_room();
            sleep(MIN_INTERVAL).await;
            if measure_at <= Instant::now() {
                break;
            }
        }
    }
}

/// The charges for the tables that hold none of their own.
struct NodeTables {
    groups: Arc<Groups>,
    group_tables: TableCharge,
    purge_log: TableCharge,
    /// What no cache has room for.
    from_working_memory: Charge,
}

impl NodeTables {
    fn new(groups: Arc<Groups>) -> Self {
        let memory = groups.memory();
        NodeTables {
            group_tables: memory.tables.charge(Table::Groups),
            purge_log: memory.tables.charge(Table::Invalidations),
            from_working_memory: memory.working.charge(Purpose::Tables),
            groups,
        }
    }

    fn read_through_groups(&self) -> Vec<Arc<ReadThrough>> {
        self.groups.all().iter().filter_map(|group| group.read_through().cloned()).collect()
    }

    fn trim(&self) {
        for group in self.read_through_groups() {
            GroupTables(&group).trim();
        }
    }

    fn measure(&self) {
        self.group_tables.resize(self.groups.all().iter().map(|group| table_bytes(group)).sum());
        self.purge_log.resize(self.groups.leases().log_bytes());
    }

    fn make_room(&mut self) {
        let memory = self.groups.memory();
        let groups = self.read_through_groups();
        let budgets: Vec<u64> = groups.iter().map(|group| group.settings().max_bytes).collect();
        let total = budgets.iter().copied().fold(0, u64::saturating_add);
        memory.tables.set_ceiling(total / CEILING_DIVISOR, groups.len());
        let excess = memory.tables.excess() as u64;
        let max_room = (total / MAX_ROOM_DIVISOR).saturating_sub(self.groups.pool().lent_from_minimums());
        let in_caches = (excess + memory.tables.extra_room()).min(max_room);
        for (group, budget) in groups.iter().zip(budgets) {
            let share = u128::from(in_caches) * u128::from(budget) / u128::from(total.max(1));
            group.caches().make_room_for_tables(share as u64);
        }
        let most = memory.working.limit() / MAX_WORKING_DIVISOR;
        self.from_working_memory.resize(most.min(excess.saturating_sub(in_caches) as usize));
    }
}

fn table_bytes(group: &Group) -> usize {
    let tables = match group {
        Group::ReadThrough(group) => GroupTables(group).shrink_and_measure(),
        Group::KeyValue(group) => group.table_bytes(),
    };
    let store = group.caches().memory();
    let gaps = (store.allocated / GAPS_DIVISOR).min(MAX_GAP_BYTES);
    GROUP_BYTES + tables + (store.spare + gaps) as usize
}
