//! The account for all memory beside cached entries. That in flight is one total, divided into classes.
//!
//! Each class has a guaranteed part, so that none can starve another. The rest of the total is the budget for
//! connections, from which a class borrows up to its own limit.
//!
//! Responses to clients wait for the answers of other nodes, so those have a class of their own. In one class, two
//! nodes that fetch from each other would each hold the memory that their answer to the other needs.

use crate::budget::{Budget, Use};
use crate::connection_budget::{ConnectionBudget, Purpose};
use crate::table_budget::{Table, TableBudget};

/// The budgets of a node. Cheap to clone; clones share them.
#[derive(Clone, Debug)]
pub struct MemoryAccount {
    /// Responses of loaders, from their first byte until they are cached. All of it is guaranteed.
    pub loads: Budget,
    /// Large flow-control windows of calls to loaders. None of it is guaranteed, because small ones also work.
    pub loader_windows: Budget,
    /// Requests of clients, from their first byte until their response.
    pub requests: Budget,
    /// Values that wait for the rest of their call, or for their turn to be sent.
    pub waiting_values: Budget,
    /// Responses to clients, until they are sent.
    pub client_responses: Budget,
    /// Responses to other nodes, until they are sent.
    pub peer_responses: Budget,
    /// Connections, their calls and their buffers, and what the classes borrow. It has no limit until one is set.
    pub connections: ConnectionBudget,
    /// The tables of groups and feeds. They have no ceiling until one is set.
    pub tables: TableBudget,
}

impl MemoryAccount {
    /// An account whose classes may each hold `class_bytes`.
    #[must_use]
    pub fn new(class_bytes: u64) -> Self {
        let connections = ConnectionBudget::unlimited();
        // With default settings, these hold the largest value of their class: a GetMany, or a request.
        let half = class_bytes / 2;
        let quarter = class_bytes / 4;
        MemoryAccount {
            loads: Budget::new(class_bytes),
            loader_windows: Budget::borrowing(class_bytes, 0, &connections),
            requests: Budget::borrowing(class_bytes, quarter, &connections),
            waiting_values: Budget::borrowing(class_bytes, half, &connections),
            client_responses: Budget::borrowing(class_bytes, half, &connections),
            peer_responses: Budget::borrowing(class_bytes, quarter, &connections),
            connections,
            tables: TableBudget::unlimited(),
        }
    }

    /// An account for groups without ports, which only counts.
    #[must_use]
    pub fn unlimited() -> Self {
        MemoryAccount::new(u32::MAX.into())
    }

    /// The bytes that are charged now, by use. Each counts once: what a class has borrowed is in that class.
    #[must_use]
    pub fn usage(&self) -> [(&'static str, u64); 8] {
        let used = |purpose| self.connections.used_for(purpose) as u64;
        let table = |table| self.tables.bytes(table) as u64;
        let loads = self.loads.taken() + self.loader_windows.taken();
        let values =
            self.waiting_values.taken() + self.client_responses.taken() + self.peer_responses.taken();
        [
            ("invalidations", table(Table::Invalidations)),
            ("change_feeds", table(Table::ChangeFeeds)),
            ("group_tables", table(Table::Groups)),
            ("loads", loads + used(Purpose::Load) + used(Purpose::Batch)),
            ("requests", self.requests.taken()),
            ("responses", values + used(Purpose::Output) + used(Purpose::Socket)),
            ("calls", used(Purpose::Call) + used(Purpose::RefusedStreams)),
            ("connections", used(Purpose::Client) + used(Purpose::Spare)),
        ]
    }

    /// The most that all classes hold without borrowing: their guaranteed parts and their reserves. Only a single value
    /// that is larger than the guaranteed part of its class can exceed it.
    #[must_use]
    pub fn guaranteed_bytes(&self) -> u64 {
        self.classes().into_iter().map(|(budget, uses)| budget.ceiling(uses)).sum()
    }

    /// Each class, with what it is used for.
    fn classes(&self) -> [(&Budget, &'static [Use]); 6] {
        [
            (&self.loads, &[Use::Load]),
            (&self.loader_windows, &[Use::LoaderWindow]),
            (&self.requests, &[Use::Request, Use::SessionMessage, Use::AnnouncedValue]),
            (&self.waiting_values, &[Use::WaitingValue]),
            (&self.client_responses, &[Use::Response]),
            (&self.peer_responses, &[Use::Response]),
        ]
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use proptest::prelude::*;

    use super::*;
    use crate::budget::{GroupId, Reservation};

    const MIB: u64 = 1 << 20;
    const CLASS_BYTES: u64 = 8 * MIB;

    fn account(connection_bytes: u64) -> MemoryAccount {
        let account = MemoryAccount::new(CLASS_BYTES);
        account.connections.set_limit(connection_bytes);
        account
    }

    fn uses(account: &MemoryAccount) -> Vec<(&Budget, Use)> {
        let classes = account.classes().into_iter();
        classes.flat_map(|(budget, uses)| uses.iter().map(move |purpose| (budget, *purpose))).collect()
    }

    fn fill(budget: &Budget, purpose: Use) -> Vec<Reservation> {
        std::iter::from_fn(|| budget.try_reserve(purpose, GroupId(1), MIB)).collect()
    }

    #[test]
    fn a_class_borrows_what_connections_leave_and_keeps_its_guaranteed_part() {
        let account = account(8 * MIB);
        let clients = fill(&account.client_responses, Use::Response);
        let peers = fill(&account.peer_responses, Use::Response);
        let requests = fill(&account.requests, Use::Request);
        let windows = fill(&account.loader_windows, Use::LoaderWindow);
        assert_eq!([clients.len(), peers.len(), requests.len(), windows.len()], [8, 5, 2, 0]);
        assert!(account.connections.try_charge(Purpose::Client, 256 << 10).is_some());
        drop((clients, peers));
        assert_eq!(account.connections.taken(), 0);
    }

    /// Catches: the largest values that are never admitted while there are many connections.
    #[test]
    fn one_value_of_any_size_fits_without_borrowing() {
        let account = account(0);
        for (budget, purpose) in uses(&account) {
            let is_admitted = budget.try_reserve(purpose, GroupId(1), 2 * CLASS_BYTES).is_some();
            assert_eq!(is_admitted, purpose != Use::LoaderWindow, "{purpose:?}");
        }
    }

    /// Catches: a large request that takes all of the guaranteed part, which fails even the smallest others.
    #[test]
    fn small_requests_fit_beside_a_large_one_without_borrowing() {
        let account = account(0);
        let large = account.requests.try_reserve(Use::Request, GroupId(1), CLASS_BYTES);
        assert!(large.is_some());
        assert_eq!(fill(&account.requests, Use::Request).len(), 1);
    }

    proptest! {
        /// Catches: a rule that lets the classes exceed the total, and borrowed memory that is not returned.
        #[test]
        fn the_classes_stay_within_the_total(
            connection_mib in 0..32_u64,
            steps in prop::collection::vec((0..8_usize, 0..12_u64, 14..=20_u32, any::<prop::sample::Index>()), 1..600),
        ) {
            let account = account(connection_mib * MIB);
            let mut reservations = Vec::new();
            for (step, (at, group, size, dropped)) in steps.into_iter().enumerate() {
                let (budget, purpose) = uses(&account)[at];
                reservations.extend(budget.reserve(purpose, GroupId(group), 1 << size).now_or_never());
                if step % 8 == 7 && !reservations.is_empty() {
                    reservations.swap_remove(dropped.index(reservations.len()));
                }
                let taken: u64 = account.classes().iter().map(|(budget, _)| budget.taken()).sum();
                let borrowed = account.connections.taken() as u64;
                prop_assert!(taken <= account.guaranteed_bytes() + borrowed);
                prop_assert!(borrowed <= connection_mib * MIB);
            }
            drop(reservations);
            prop_assert_eq!(account.connections.taken(), 0);
        }
    }
}
