//! The account for all memory beside cached entries: the working memory, and the tables.
//!
//! All values in flight share the working memory. They queue for it by their step of a call, because a call holds the
//! memory of one step while it waits for the next. In a common queue, two nodes that fetch from each other would each
//! hold the memory that their answer to the other needs.

use crate::budget::Budget;
use crate::budget::backing::{Backing, WaitsFor};
use crate::holders::Holders;
use crate::table_budget::{Table, TableBudget};
use crate::working_memory::{Purpose, WorkingMemory};

/// The memory of a node. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub struct MemoryAccount {
    /// The memory for all work in flight. It has no limit until one is set.
    pub working: WorkingMemory,
    /// Requests of clients, from their first byte until their response.
    pub requests: Budget,
    /// Messages of streams while they arrive. They may carry the rest of a value that has memory as a request.
    pub messages: Budget,
    /// Responses of loaders, from their first byte until they are cached. They have a floor.
    pub loads: Budget,
    /// Large values while they arrive from other nodes.
    pub fetches: Budget,
    /// What the missing keys of clients' GetMany calls take until they are loaded or fetched.
    pub batches: Budget,
    /// The same for the calls of other nodes to a zone replica.
    pub zone_batches: Budget,
    /// The same for the calls of other nodes to the owner.
    pub peer_batches: Budget,
    /// Values that wait for the rest of their call, or for their turn to be sent.
    pub waiting_values: Budget,
    /// Responses to clients, until they are sent. They have a floor.
    pub client_responses: Budget,
    /// Responses to other nodes, until they are sent. They have a floor.
    pub peer_responses: Budget,
    /// Those of them for which the node waits. Only other such responses reclaim their memory.
    pub peer_holders: Holders,
    /// The tables of groups and feeds. They have no ceiling until one is set.
    pub tables: TableBudget,
}

impl MemoryAccount {
    /// The number of budgets that have a floor: memory of their own beside the working memory.
    pub const FLOORS: u64 = 3;

    /// An account with floors of this size.
    #[must_use]
    pub fn new(floor: u64) -> Self {
        let working = WorkingMemory::unlimited();
        let peer_holders = Holders::of_peers();
        let tables = TableBudget::unlimited();
        let budget = |floor, waits_for| Budget::backed(floor, Backing::new(&working, &tables, waits_for));
        let clients = || WaitsFor::Holders(working.holders().clone());
        MemoryAccount {
            requests: budget(0, clients()),
            messages: budget(0, clients()),
            loads: budget(floor, WaitsFor::Transfer),
            fetches: budget(0, WaitsFor::Transfer),
            batches: budget(0, WaitsFor::Loads),
            zone_batches: budget(0, WaitsFor::Loads),
            peer_batches: budget(0, WaitsFor::Loads),
            waiting_values: budget(0, clients()),
            client_responses: budget(floor, clients()),
            peer_responses: budget(floor, WaitsFor::Holders(peer_holders.clone())),
            peer_holders,
            working,
            tables,
        }
    }

    /// An account for tests, whose budgets for values each have `bytes` and take nothing from the working memory.
    #[must_use]
    pub fn fixed(bytes: u64) -> Self {
        MemoryAccount {
            requests: Budget::fixed(bytes),
            messages: Budget::fixed(bytes),
            loads: Budget::fixed(bytes),
            fetches: Budget::fixed(bytes),
            waiting_values: Budget::fixed(bytes),
            client_responses: Budget::fixed(bytes),
            peer_responses: Budget::fixed(bytes),
            ..MemoryAccount::unlimited()
        }
    }

    /// An account for groups without ports, which only counts.
    #[must_use]
    pub fn unlimited() -> Self {
        MemoryAccount::new(0)
    }

    /// The bytes that are charged now, by use.
    #[must_use]
    pub fn usage(&self) -> [(&'static str, u64); 8] {
        let used = |purpose| self.working.used_for(purpose) as u64;
        let table = |table| self.tables.bytes(table) as u64;
        let batches = self.batches.taken() + self.zone_batches.taken() + self.peer_batches.taken();
        let loaded = self.loads.taken() + self.fetches.taken() + batches;
        let values =
            self.waiting_values.taken() + self.client_responses.taken() + self.peer_responses.taken();
        [
            ("invalidations", table(Table::Invalidations)),
            ("change_feeds", table(Table::ChangeFeeds)),
            ("group_tables", table(Table::Groups)),
            ("loads", loaded + used(Purpose::Load) + used(Purpose::LoaderWindow) + used(Purpose::Refresh)),
            ("requests", self.requests.taken() + self.messages.taken()),
            ("responses", values + used(Purpose::Output) + used(Purpose::Socket)),
            ("calls", used(Purpose::Call) + used(Purpose::Invalidation) + used(Purpose::RefusedStreams)),
            ("connections", used(Purpose::Client) + used(Purpose::Spare)),
        ]
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use futures::FutureExt;
    use proptest::prelude::*;
    use tokio::time::timeout;

    use super::*;
    use crate::budget::{GroupId, Reservation};

    const MIB: u64 = 1 << 20;
    const FLOOR: u64 = 2 * MIB;

    fn account(working_bytes: u64) -> MemoryAccount {
        let account = MemoryAccount::new(FLOOR);
        account.working.set_limit(working_bytes);
        account
    }

    fn budgets(account: &MemoryAccount) -> [&Budget; 7] {
        [
            &account.requests,
            &account.messages,
            &account.loads,
            &account.fetches,
            &account.waiting_values,
            &account.client_responses,
            &account.peer_responses,
        ]
    }

    fn fill(budget: &Budget, group: u64) -> Vec<Reservation> {
        std::iter::from_fn(|| budget.try_reserve(GroupId(group), MIB)).collect()
    }

    /// Catches: a fixed share for one use, and values that leave nothing to other groups or to calls.
    #[test]
    fn any_use_can_take_free_memory_and_leaves_as_much_to_the_next() {
        let account = account(64 * MIB);
        let held = [fill(&account.requests, 1), fill(&account.fetches, 1), fill(&account.fetches, 2)];
        assert_eq!(held.each_ref().map(Vec::len), [10, 5, 3]);
        let others: Vec<_> = (3..100).map(|group| fill(&account.requests, group)).collect();
        assert!(account.working.try_charge(Purpose::Client, 13 << 20).is_some());
        drop((held, others));
        assert_eq!(account.working.taken(), 0);
    }

    /// Catches: values that are never admitted while there are many connections, and more than one overdraft.
    #[test]
    fn without_free_memory_values_of_any_size_go_one_at_a_time() {
        let account = account(0);
        for budget in budgets(&account) {
            let first = budget.try_reserve(GroupId(1), 8 * MIB);
            assert!(first.is_some() && budget.try_reserve(GroupId(2), 8 * MIB).is_none());
        }
    }

    /// Catches: one large value that leaves a small node no memory for connections, or for smaller values.
    #[test]
    fn an_overdraft_leaves_memory_to_others() {
        let account = account(8 * MIB);
        let _large = account.requests.try_reserve(GroupId(1), 8 * MIB).unwrap();
        assert!(account.requests.try_reserve(GroupId(2), 2 * MIB).is_some());
        assert!(account.working.try_charge(Purpose::Client, 1 << 20).is_some());
    }

    /// Catches: the largest values in all steps at once, which together exceed the node's limit.
    #[test]
    fn entries_make_room_for_the_overdrafts_that_the_margin_does_not_cover() {
        let account = account(0);
        account.tables.set_margin(8 * MIB);
        let overdraw = |budget: &Budget| budget.try_reserve(GroupId(1), 8 * MIB).unwrap();
        let _request = overdraw(&account.requests);
        assert_eq!(account.tables.extra_room(), 0);
        let load = overdraw(&account.loads);
        drop(overdraw(&account.client_responses));
        assert_eq!(account.tables.extra_room(), 16 * MIB);
        (0..60).for_each(|_| account.tables.return_room());
        assert_eq!(account.tables.extra_room(), 8 * MIB);
        drop(load);
        (0..60).for_each(|_| account.tables.return_room());
        assert_eq!(account.tables.extra_room(), 0);
    }

    /// Catches: writes, hits and small batches that wait for the slow sources of other groups.
    #[test]
    fn the_batches_of_many_groups_leave_memory_to_all_other_calls() {
        let account = account(18 * MIB);
        let mut waiting = Vec::new();
        for group in 0..48 {
            waiting.extend(std::iter::from_fn(|| account.batches.try_reserve(GroupId(group), 2 * MIB)));
        }
        for budget in [&account.batches, &account.requests, &account.waiting_values] {
            // Two, because one could be an overdraft.
            let small = [100, 101].map(|group| budget.try_reserve(GroupId(group), 128 << 10));
            assert!(small.iter().all(Option::is_some));
        }
    }

    #[test]
    fn a_floor_stays_free_beside_a_larger_value() {
        let account = account(0);
        let _large = account.peer_responses.try_reserve(GroupId(1), 8 * MIB).unwrap();
        assert_eq!(fill(&account.peer_responses, 1).len(), 1);
    }

    /// Catches: a request that waits for a stalled one although connections have freed their memory.
    #[tokio::test(start_paused = true)]
    async fn a_waiting_value_gets_the_memory_that_another_use_frees() {
        let account = account(16 * MIB);
        let connections = account.working.try_charge(Purpose::Client, 15 << 20).unwrap();
        let _stalled = account.requests.reserve(GroupId(1), MIB).await;
        let mut waiting = pin!(account.requests.reserve(GroupId(1), MIB));
        assert!(timeout(Duration::from_secs(1), &mut waiting).await.is_err());
        drop(connections);
        assert!(timeout(Duration::from_millis(100), waiting).await.is_ok());
        assert!(account.working.refusals().time_waited() >= Duration::from_secs(1));
    }

    proptest! {
        /// Catches: a rule that lets the values exceed the total, and memory that is not returned.
        #[test]
        fn values_stay_within_the_working_memory_and_the_floors(
            working_mib in 0..32_u64,
            steps in prop::collection::vec((0..7_usize, 0..12_u64, 14..=20_u32, any::<prop::sample::Index>()), 1..600),
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            let _context = runtime.enter();
            let account = account(working_mib * MIB);
            let budgets = budgets(&account);
            // Each budget may be overdrawn by one value.
            let uncharged = MemoryAccount::FLOORS * FLOOR + budgets.len() as u64 * MIB;
            let mut reservations = Vec::new();
            for (step, (at, group, size, dropped)) in steps.into_iter().enumerate() {
                reservations.extend(budgets[at].reserve(GroupId(group), 1 << size).now_or_never());
                if step % 8 == 7 && !reservations.is_empty() {
                    reservations.swap_remove(dropped.index(reservations.len()));
                }
                let taken: u64 = budgets.iter().map(|budget| budget.taken()).sum();
                let charged = account.working.taken() as u64;
                prop_assert!(charged <= working_mib * MIB);
                prop_assert!(taken <= charged + uncharged);
            }
            drop(reservations);
            prop_assert_eq!(account.working.taken(), 0);
        }
    }
}
