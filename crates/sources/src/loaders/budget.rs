//! The node's memory budget for loader responses, shared fairly between groups.
//!
//! A group may reserve more only if its total then does not exceed what remains free. One group can thus take half of
//! the budget and two a third each, and some is always left however many groups stall. Fixed quotas would not work:
//! with 64 groups, each would be smaller than one value. A group with no reservations may take one value whenever it
//! fits, so that other traffic cannot starve a large value.
//!
//! Deadlock is impossible because no reader waits while holding a reservation: it either reserves once, or releases its
//! reservation before requesting a larger one.

use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use groupcache_group::loader::{ReservedMemory, SourceAnswer};
use groupcache_group::value::Outcome;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

use crate::loaders::stopwatch::own_wait;

/// A reservation is limited to the budget divided by this. Otherwise a large response could wait forever if the budget
/// is small.
const MAX_SHARE_DIVISOR: u64 = 2;

/// The reservation for a value of this size or more lasts until it is cached. Smaller ones are not worth an allocation.
const LARGE_VALUE_BYTES: usize = 64 << 10;

/// A node whose budget is this size (a memory limit of 256 MiB) or less queues up to [`QUEUED_LOADS`] loads per group;
/// a larger one proportionally more. Each may hold a caller's connection, about 60 KB that no other budget covers.
const QUEUE_BASE_BYTES: u64 = 8 << 20;
const QUEUED_LOADS: u64 = 384;

/// The large flow-control window of a gRPC call: a value of the default maximum size arrives in one round trip.
pub(crate) const LARGE_WINDOW_BYTES: u32 = (1 << 20) + (64 << 10);

/// The budget of a node. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub struct MemoryBudget {
    shared: Arc<Shared>,
}

/// One group's handle to the budget. Cheap to clone; clones are charged to the same group.
#[derive(Clone, Debug)]
pub struct GroupBudget {
    shared: Arc<Shared>,
    account: Arc<Account>,
}

/// A reservation, which is released when dropped.
#[derive(Debug)]
pub struct Reservation {
    shared: Arc<Shared>,
    account: Arc<Account>,
    bytes: u64,
}

#[derive(Debug)]
struct Shared {
    total: u64,
    /// Large windows may add up to `total` again. They are counted apart, because a call keeps its window while it
    /// waits for a reservation.
    large_windows: Semaphore,
    /// Locked only briefly. Reservations must not be dropped or sent to waiters under this lock.
    state: Mutex<BudgetState>,
}

#[derive(Debug)]
struct BudgetState {
    free: u64,
    /// In arrival order. There is at most one per in-flight load, which the guards limit.
    waiting: VecDeque<Waiter>,
}

/// The bytes that a group holds.
#[derive(Debug, Default)]
struct Account {
    /// Changed only under the lock of [`BudgetState`].
    held: AtomicU64,
}

#[derive(Debug)]
struct Waiter {
    account: Arc<Account>,
    bytes: u64,
    sender: oneshot::Sender<Reservation>,
}

impl MemoryBudget {
    /// Creates a budget.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        let total = bytes.max(1);
        let state = Mutex::new(BudgetState { free: total, waiting: VecDeque::new() });
        let large_windows = u16::try_from(total / u64::from(LARGE_WINDOW_BYTES)).unwrap_or(u16::MAX);
        let large_windows = Semaphore::new(large_windows.into());
        MemoryBudget { shared: Arc::new(Shared { total, large_windows, state }) }
    }

    /// Adds a group, which holds nothing yet.
    #[must_use]
    pub fn group(&self) -> GroupBudget {
        GroupBudget { shared: Arc::clone(&self.shared), account: Arc::default() }
    }

    /// The number of loads of one group that the node has the memory to queue.
    pub(crate) fn max_queued_loads(&self) -> usize {
        let loads = self.shared.total.max(QUEUE_BASE_BYTES).saturating_mul(QUEUED_LOADS) / QUEUE_BASE_BYTES;
        usize::try_from(loads).unwrap_or(usize::MAX)
    }

    /// The number of bytes taken now.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.shared.total - self.shared.state.lock().free
    }
}

impl GroupBudget {
    /// Reserves `bytes`, waiting if necessary. A group's loads are served in FIFO order. The caller must not already
    /// hold a reservation. The wait does not count toward the loader's timeout.
    pub async fn reserve(&self, bytes: u64) -> Reservation {
        let bytes = self.shared.limited(bytes);
        let receiver = {
            let mut state = self.shared.state.lock();
            let is_first = !state.waiting.iter().any(|waiter| waiter.is_of(&self.account));
            if is_first && state.take(&self.account, bytes) {
                return self.reserved(bytes);
            }
            let (sender, receiver) = oneshot::channel();
            state.waiting.push_back(Waiter { account: Arc::clone(&self.account), bytes, sender });
            receiver
        };
        self.wait(receiver).await
    }

    /// Replaces a reservation with a larger one. The load goes first in the queue: what it has read is unaccounted
    /// while it waits, so no other load of the group may start reading in its place.
    pub(crate) async fn enlarge(&self, reserved: Reservation, bytes: u64) -> Reservation {
        let (sender, receiver) = oneshot::channel();
        let waiter = Waiter { account: Arc::clone(&self.account), bytes: self.shared.limited(bytes), sender };
        self.shared.state.lock().waiting.push_front(waiter);
        // Returned before the wait. Otherwise two loads could wait for each other.
        drop(reserved);
        self.wait(receiver).await
    }

    /// The permit for a call with a window of [`LARGE_WINDOW_BYTES`], if one is free.
    pub(crate) fn try_large_window(&self) -> Option<SemaphorePermit<'_>> {
        self.shared.large_windows.try_acquire().ok()
    }

    async fn wait(&self, receiver: oneshot::Receiver<Reservation>) -> Reservation {
        // Dropped after `receiver`, so that the waiters behind a canceled load are no longer blocked by it.
        let _serve = ServeOnDrop(&self.shared);
        let receiver = receiver;
        // The sender of a waiting load is never dropped unused.
        own_wait(receiver).await.unwrap_or_else(|_| self.reserved(0))
    }

    fn reserved(&self, bytes: u64) -> Reservation {
        Reservation { shared: Arc::clone(&self.shared), account: Arc::clone(&self.account), bytes }
    }
}

impl Reservation {
    /// Leaves the reservation with the answer that it was made for. Its receiver must not wait for another load.
    pub(crate) fn attach_to(self, mut answer: SourceAnswer) -> SourceAnswer {
        if matches!(&answer.outcome, Some(Outcome::Value(value)) if value.len() >= LARGE_VALUE_BYTES) {
            answer.memory = ReservedMemory::new(AssertUnwindSafe(self));
        }
        answer
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.free += self.bytes;
        self.account.held.fetch_sub(self.bytes, Ordering::Relaxed);
        let has_waiters = !state.waiting.is_empty();
        drop(state);
        if has_waiters {
            self.shared.serve_waiters();
        }
    }
}

/// Serves the waiters when it is dropped.
struct ServeOnDrop<'a>(&'a Arc<Shared>);

impl Drop for ServeOnDrop<'_> {
    fn drop(&mut self) {
        self.0.serve_waiters();
    }
}

impl Shared {
    fn limited(&self, bytes: u64) -> u64 {
        bytes.min((self.total / MAX_SHARE_DIVISOR).max(1))
    }

    /// Sends reservations to all waiters that can now be served.
    fn serve_waiters(self: &Arc<Self>) {
        let granted = self.state.lock().take_ready_waiters();
        for Waiter { account, bytes, sender } in granted {
            // If the waiter has left, `send` returns the reservation, and dropping it returns the bytes.
            drop(sender.send(Reservation { shared: Arc::clone(self), account, bytes }));
        }
    }
}

impl BudgetState {
    fn take(&mut self, account: &Account, bytes: u64) -> bool {
        let held = account.held.load(Ordering::Relaxed);
        let is_fair = held == 0 || held + bytes <= self.free.saturating_sub(bytes);
        let taken = bytes <= self.free && is_fair;
        if taken {
            self.free -= bytes;
            account.held.store(held + bytes, Ordering::Relaxed);
        }
        taken
    }

    /// Removes and returns the waiters that can now be served, preserving FIFO order within each group.
    fn take_ready_waiters(&mut self) -> Vec<Waiter> {
        let mut granted = Vec::new();
        let mut remaining = VecDeque::new();
        for waiter in std::mem::take(&mut self.waiting) {
            if waiter.sender.is_closed() {
                continue;
            }
            let is_behind = remaining.iter().any(|ahead: &Waiter| ahead.is_of(&waiter.account));
            if !is_behind && self.take(&waiter.account, waiter.bytes) {
                granted.push(waiter);
            } else {
                remaining.push_back(waiter);
            }
        }
        self.waiting = remaining;
        granted
    }
}

impl Waiter {
    fn is_of(&self, account: &Arc<Account>) -> bool {
        Arc::ptr_eq(&self.account, account) && !self.sender.is_closed()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;
    use tokio::time::timeout;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Takes values of one mebibyte until the next would have to wait.
    fn fill(group: &GroupBudget) -> Vec<Reservation> {
        std::iter::from_fn(|| group.reserve(MIB).now_or_never()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn however_many_groups_stall_the_next_one_gets_a_share() {
        let budget = MemoryBudget::new(64 * MIB);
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
    async fn waiting_loads_of_a_group_are_served_in_order() {
        let budget = MemoryBudget::new(4 * MIB);
        let group = budget.group();
        let mut held = fill(&group);
        assert_eq!(held.len(), 2);
        let mut large = Box::pin(group.reserve(2 * MIB));
        let mut small = Box::pin(group.reserve(1));
        assert!((&mut large).now_or_never().is_none());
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
        let budget = MemoryBudget::new(4 * MIB);
        let group = budget.group();
        let _held = group.reserve(MIB).await;
        let large = timeout(Duration::from_secs(1), group.reserve(2 * MIB));
        let small = timeout(Duration::from_secs(2), group.reserve(MIB / 2));
        let (large, small) = tokio::join!(large, small);
        assert!(large.is_err() && small.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_larger_than_the_budget_can_be_read() {
        let budget = MemoryBudget::new(MIB);
        let one = budget.group();
        let other = budget.group();
        let first = one.reserve(8 * MIB).await;
        assert_eq!(budget.taken(), MIB / 2);
        let _second = other.reserve(8 * MIB).await;
        // The same group waits for its first reservation.
        let mut again = Box::pin(one.reserve(8 * MIB));
        assert!((&mut again).now_or_never().is_none());
        drop(first);
        timeout(Duration::from_secs(1), again).await.expect("it is served");
    }

    #[tokio::test(start_paused = true)]
    async fn a_load_that_outgrows_its_reservation_goes_first() {
        let group = MemoryBudget::new(4 * MIB).group();
        let mut held = fill(&group);
        let mut waiting = Box::pin(group.reserve(MIB));
        assert!((&mut waiting).now_or_never().is_none());
        let mut growing = Box::pin(group.enlarge(held.remove(0), 2 * MIB));
        assert!((&mut growing).now_or_never().is_none());
        assert!((&mut waiting).now_or_never().is_none(), "the returned bytes are still in use");
        held.clear();
        assert!(growing.now_or_never().is_some());
        assert!(waiting.now_or_never().is_some());
    }

    #[test]
    fn the_load_queue_grows_with_the_memory() {
        let loads = [1, 8, 32].map(|mib| MemoryBudget::new(mib * MIB).max_queued_loads());
        assert_eq!(loads, [384, 384, 1536]);
    }
}
