//! Charges the responses of loaders to the node's memory account.
//!
//! A load has one reservation, which grows if its response is larger than expected.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use groupcache_cluster::loader::{ReservedMemory, SourceAnswer};
pub use groupcache_member::memory::Reservation;
use groupcache_member::memory::{Budget, GroupId, MemoryAccount};
use groupcache_memory::refusals::Refusals;
use groupcache_memory::retry::retry_until;
use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};
use groupcache_store::value::Outcome;
use tokio::sync::{Mutex, MutexGuard};

use crate::loaders::stopwatch::own_wait;

/// The reservation for a value of this size or more lasts until it is cached. Smaller ones are not worth an allocation.
const LARGE_VALUE_BYTES: usize = 64 << 10;

/// The large flow-control window of a gRPC call: a value of the default maximum size arrives in one round trip.
pub(crate) const LARGE_WINDOW_BYTES: u32 = (1 << 20) + (64 << 10);

/// A load from an HTTP loader, with the task and the buffers of its connection, and their gaps in the heap.
const CONNECTION_BYTES: usize = 40 << 10;

/// The memory for the loads of a node. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub struct LoadMemory {
    loads: Budget,
    working: WorkingMemory,
    groups: Arc<AtomicU64>,
}

/// The memory for the loads of one group. Cheap to clone; clones are charged to the same group.
#[derive(Clone, Debug)]
pub struct GroupBudget {
    memory: LoadMemory,
    group: GroupId,
    /// Held by the one load that runs although no memory is free for its connection.
    overdraft: Arc<Mutex<()>>,
}

/// The memory for the connection of a load.
pub(crate) struct ConnectionMemory<'a> {
    _charge: Charge,
    _overdraft: Option<MutexGuard<'a, ()>>,
}

impl LoadMemory {
    /// Memory for tests, in which the responses of loaders may take `bytes`.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        LoadMemory::of(&MemoryAccount::fixed(bytes))
    }

    /// The memory for loads in this account.
    #[must_use]
    pub fn of(account: &MemoryAccount) -> Self {
        LoadMemory { loads: account.loads.clone(), working: account.working.clone(), groups: Arc::default() }
    }

    /// Adds a group, which holds nothing yet. A replaced loader's stalled loads do not count against its successor.
    #[must_use]
    pub fn group(&self) -> GroupBudget {
        let group = GroupId(self.groups.fetch_add(1, Ordering::Relaxed));
        GroupBudget { memory: self.clone(), group, overdraft: Arc::default() }
    }

    pub(crate) fn refusals(&self) -> &Refusals {
        self.working.refusals()
    }

    /// The number of bytes taken now.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.loads.taken()
    }
}

impl GroupBudget {
    /// Reserves `bytes`, waiting if necessary. The caller must not already hold a reservation. The wait
    /// does not count toward the loader's timeout.
    pub async fn reserve(&self, bytes: u64) -> Reservation {
        let loads = &self.memory.loads;
        match loads.try_reserve(self.group, bytes) {
            Some(reservation) => reservation,
            None => own_wait(loads.reserve(self.group, bytes)).await,
        }
    }

    /// Waits for the memory for a load that needs a connection of its own. The limit on loads is per group, and does
    /// not bound the memory of a node whose many groups all wait for their sources.
    ///
    /// One load of each group runs in any case, so sources that hang cannot stop the others.
    pub(crate) async fn charge_connection(&self) -> ConnectionMemory<'_> {
        let mut charge = self.memory.working.charge(Purpose::Load);
        if charge.try_resize(CONNECTION_BYTES) {
            return ConnectionMemory { _charge: charge, _overdraft: None };
        }
        let overdraft = own_wait(self.wait_for_connection(&mut charge)).await;
        charge.resize(CONNECTION_BYTES);
        ConnectionMemory { _charge: charge, _overdraft: overdraft }
    }

    /// Returns when the charge has grown, or with the group's overdraft.
    async fn wait_for_connection(&self, charge: &mut Charge) -> Option<MutexGuard<'_, ()>> {
        tokio::select! {
            biased;
            () = retry_until(|| charge.try_resize(CONNECTION_BYTES)) => None,
            overdraft = self.overdraft.lock() => Some(overdraft),
        }
    }

    /// The memory for a call with a window of [`LARGE_WINDOW_BYTES`], if it is free.
    pub(crate) fn try_large_window(&self) -> Option<Charge> {
        self.memory.working.try_charge(Purpose::LoaderWindow, LARGE_WINDOW_BYTES as usize)
    }
}

/// Replaces the reservation of a load with a larger one. The wait does not count toward the loader's timeout.
pub(crate) async fn enlarge(reserved: Reservation, bytes: u64) -> Reservation {
    own_wait(reserved.grow(bytes)).await
}

/// Leaves a reservation with the answer that it was made for. Its receiver must not wait for another load.
pub(crate) fn attach(reserved: Reservation, mut answer: SourceAnswer) -> SourceAnswer {
    if matches!(&answer.outcome, Some(Outcome::Value(value)) if value.len() >= LARGE_VALUE_BYTES) {
        answer.memory = ReservedMemory::new(AssertUnwindSafe(reserved));
    }
    answer
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use futures::FutureExt;
    use tokio::time::timeout;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Takes values of one mebibyte until the next would have to wait.
    fn fill(group: &GroupBudget) -> Vec<Reservation> {
        std::iter::from_fn(|| group.reserve(MIB).now_or_never()).collect()
    }

    /// Catches: loads that fail, or never start, because those of other groups have taken the memory.
    #[tokio::test(start_paused = true)]
    async fn without_memory_for_connections_each_group_runs_one_load_at_a_time() {
        let account = MemoryAccount::new(MIB);
        account.working.set_limit(MIB);
        let memory = LoadMemory::of(&account);
        let hanging = memory.group();
        let healthy = memory.group();
        let held: Vec<_> = std::iter::from_fn(|| hanging.charge_connection().now_or_never()).collect();
        assert_eq!(held.len(), 18);
        let _first = healthy.charge_connection().await;
        let mut second = pin!(healthy.charge_connection());
        assert!(timeout(Duration::from_secs(1), &mut second).await.is_err());
        drop(held);
        assert!(timeout(Duration::from_secs(1), second).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn however_many_groups_stall_the_next_one_gets_a_share() {
        let budget = LoadMemory::new(64 * MIB);
        let mut stalled = Vec::new();
        for (number, most) in [(1, 32), (2, 16), (3, 8), (4, 4), (5, 2)] {
            stalled.push(fill(&budget.group()));
            assert_eq!(stalled.last().map(Vec::len), Some(most), "group {number}");
        }
        assert!(budget.group().reserve(MIB).now_or_never().is_some());
        drop(stalled);
        assert_eq!(budget.taken(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_loads_of_a_group_and_size_are_served_in_order() {
        let budget = LoadMemory::new(4 * MIB);
        let group = budget.group();
        let mut held = fill(&group);
        assert_eq!(held.len(), 2);
        let mut large = Box::pin(group.reserve(2 * MIB));
        let mut small = Box::pin(group.reserve(MIB / 2));
        assert!((&mut large).now_or_never().is_none());
        held.pop();
        assert!((&mut small).now_or_never().is_none(), "it must not overtake the one before it");
        held.clear();
        let first = timeout(Duration::from_secs(1), large).await.expect("budget for the large one");
        assert_eq!(budget.taken(), 2 * MIB);
        assert!((&mut small).now_or_never().is_none(), "it would hold more than what remains free");
        drop(first);
        timeout(Duration::from_secs(1), small).await.expect("budget for the small one");
        assert_eq!(budget.taken(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_load_does_not_block_those_behind_it() {
        let budget = LoadMemory::new(4 * MIB);
        let group = budget.group();
        let _held = group.reserve(MIB).await;
        let large = timeout(Duration::from_secs(1), group.reserve(2 * MIB));
        let small = timeout(Duration::from_secs(2), group.reserve(MIB / 2));
        let (large, small) = tokio::join!(large, small);
        assert!(large.is_err() && small.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_larger_than_the_budget_can_be_read() {
        let budget = LoadMemory::new(MIB);
        let one = budget.group();
        let other = budget.group();
        let first = one.reserve(8 * MIB).await;
        assert_eq!(budget.taken(), 8 * MIB);
        let _small = other.reserve(MIB).await;
        let mut next = Box::pin(other.reserve(8 * MIB));
        assert!((&mut next).now_or_never().is_none(), "such responses are read one at a time");
        drop(first);
        timeout(Duration::from_secs(1), next).await.expect("it is served");
    }

    /// Catches: loads that wait for each other, or whose received bytes are not counted while they wait.
    #[tokio::test(start_paused = true)]
    async fn loads_that_outgrow_their_reservations_keep_them_and_go_first() {
        let budget = LoadMemory::new(4 * MIB);
        let group = budget.group();
        let mut held = fill(&group);
        let mut waiting = Box::pin(group.reserve(MIB));
        assert!((&mut waiting).now_or_never().is_none());
        let first = enlarge(held.remove(0), 3 * MIB).now_or_never().expect("it overdraws the budget");
        let mut second = Box::pin(enlarge(held.remove(0), 3 * MIB));
        assert!((&mut second).now_or_never().is_none());
        assert_eq!(budget.taken(), 4 * MIB);
        drop(first);
        let second = second.now_or_never().expect("it is next");
        assert!((&mut waiting).now_or_never().is_none());
        drop(second);
        assert!(waiting.now_or_never().is_some());
    }
}
