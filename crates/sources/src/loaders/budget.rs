//! The memory budget for responses of loaders: limited for the node, and shared so that no group can take all of it.
//!
//! A group may take more if it then holds no more than what remains free. So one group can take half of the budget, two
//! a third each, and however many groups stall, the next one still finds some. Fixed shares would not work: with 64
//! groups each would be smaller than one value. A group that holds nothing may take one value whenever it fits, so that
//! the traffic of others cannot block a large value forever.
//!
//! There are no deadlocks, because no reader waits while it holds a reservation: it reserves once, or returns the
//! reservation before it asks for a larger one.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// A reservation is limited to the budget divided by this. Otherwise a large response could wait forever if the budget
/// is small.
const MAX_SHARE_DIVISOR: u64 = 2;

/// The budget of a node. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub struct MemoryBudget {
    shared: Arc<Shared>,
}

/// The budget from one group's point of view. Cheap to clone; clones count for the same group.
#[derive(Clone, Debug)]
pub struct GroupBudget {
    shared: Arc<Shared>,
    account: Arc<Account>,
}

/// Bytes taken from the budget; returned when dropped.
#[derive(Debug)]
pub struct Reserved {
    shared: Arc<Shared>,
    account: Arc<Account>,
    bytes: u64,
}

#[derive(Debug)]
struct Shared {
    total: u64,
    /// Locked only briefly. Reservations must not be dropped or sent to waiters under this lock.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    free: u64,
    /// In order of arrival. At most one per load in flight, whose number the guards limit.
    waiting: VecDeque<Waiter>,
}

/// The bytes that a group holds.
#[derive(Debug, Default)]
struct Account {
    /// Changed only under the lock of [`State`].
    held: AtomicU64,
}

#[derive(Debug)]
struct Waiter {
    account: Arc<Account>,
    bytes: u64,
    sender: oneshot::Sender<Reserved>,
}

impl MemoryBudget {
    /// Creates a budget.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        let total = bytes.max(1);
        let state = Mutex::new(State { free: total, waiting: VecDeque::new() });
        MemoryBudget { shared: Arc::new(Shared { total, state }) }
    }

    /// Adds a group, which holds nothing yet.
    #[must_use]
    pub fn group(&self) -> GroupBudget {
        GroupBudget { shared: Arc::clone(&self.shared), account: Arc::default() }
    }

    /// The number of bytes taken now.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.shared.total - self.shared.state.lock().free
    }
}

impl GroupBudget {
    /// Takes `bytes`, and waits if necessary; the loads of a group are served in order. A caller that already holds a
    /// reservation must drop it first.
    pub async fn reserve(&self, bytes: u64) -> Reserved {
        let bytes = bytes.min((self.shared.total / MAX_SHARE_DIVISOR).max(1));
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
        // Dropped after `receiver`: if this load is cancelled while waiting, those behind it must not count it any
        // more.
        let _serve = ServeOnDrop(&self.shared);
        let receiver = receiver;
        // The sender of a waiting load is never dropped unused.
        receiver.await.unwrap_or_else(|_| self.reserved(0))
    }

    fn reserved(&self, bytes: u64) -> Reserved {
        Reserved { shared: Arc::clone(&self.shared), account: Arc::clone(&self.account), bytes }
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.free += self.bytes;
        self.account.held.fetch_sub(self.bytes, Ordering::Relaxed);
        drop(state);
        self.shared.serve_waiters();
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
    /// Gives reservations to all waiters that may have theirs now.
    fn serve_waiters(self: &Arc<Self>) {
        let granted = self.state.lock().lease();
        for Waiter { account, bytes, sender } in granted {
            // If the waiter has left, `send` returns the reservation, and dropping it returns the bytes.
            drop(sender.send(Reserved { shared: Arc::clone(self), account, bytes }));
        }
    }
}

impl State {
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

    /// Removes and returns the waiters that may have their bytes now, in order. No load overtakes another one of the
    /// same group.
    fn lease(&mut self) -> Vec<Waiter> {
        let (mut granted, mut remaining) = (Vec::new(), VecDeque::new());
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
    fn fill(group: &GroupBudget) -> Vec<Reserved> {
        std::iter::from_fn(|| group.reserve(MIB).now_or_never()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn however_many_groups_stall_the_next_one_gets_a_share() {
        let room = MemoryBudget::new(64 * MIB);
        let mut stalled = Vec::new();
        for (number, most) in [(1, 32), (2, 16), (3, 8), (4, 4), (5, 2)] {
            stalled.push(fill(&room.group()));
            assert_eq!(stalled.last().map(Vec::len), Some(most), "group {number}");
        }
        assert!(room.group().reserve(MIB).now_or_never().is_some());
        drop(stalled);
        assert_eq!(room.taken(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_loads_of_a_group_are_served_in_order() {
        let room = MemoryBudget::new(4 * MIB);
        let group = room.group();
        let mut held = fill(&group);
        assert_eq!(held.len(), 2);
        let mut large = Box::pin(group.reserve(2 * MIB));
        let mut small = Box::pin(group.reserve(1));
        assert!((&mut large).now_or_never().is_none());
        assert!((&mut small).now_or_never().is_none(), "it must not overtake the one before it");
        held.clear();
        let first = timeout(Duration::from_secs(1), large).await.expect("room for the large one");
        assert_eq!(room.taken(), 2 * MIB);
        assert!((&mut small).now_or_never().is_none(), "it would hold more than what remains free");
        drop(first);
        timeout(Duration::from_secs(1), small).await.expect("room for the small one");
        assert_eq!(room.taken(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_load_does_not_block_those_behind_it() {
        let room = MemoryBudget::new(4 * MIB);
        let group = room.group();
        let _held = group.reserve(MIB).await;
        let large = timeout(Duration::from_secs(1), group.reserve(2 * MIB));
        let small = timeout(Duration::from_secs(2), group.reserve(MIB / 2));
        let (large, small) = tokio::join!(large, small);
        assert!(large.is_err() && small.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_larger_than_the_budget_can_be_read() {
        let room = MemoryBudget::new(MIB);
        let (one, other) = (room.group(), room.group());
        let first = one.reserve(8 * MIB).await;
        assert_eq!(room.taken(), MIB / 2);
        let _second = other.reserve(8 * MIB).await;
        // The same group waits for its first reservation.
        let mut again = Box::pin(one.reserve(8 * MIB));
        assert!((&mut again).now_or_never().is_none());
        drop(first);
        timeout(Duration::from_secs(1), again).await.expect("it is served");
    }
}
