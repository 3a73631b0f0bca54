//! Memory that only a client can release, and the rule that takes it back: the holder pays.
//!
//! A call that has waited for a moment asks the largest slow holders for their memory. While no call waits, they are
//! left alone. A holder is only asked, and gives up when it next finds that its client still has not moved. So a node
//! that was itself late does not blame its clients.

use std::cmp::Reverse;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a call waits before it asks for memory, and then for that memory before it asks another holder.
pub(crate) const RECLAIM_DELAY: Duration = Duration::from_millis(100);

/// A holder is slow once it is [`GRACE`] behind this rate.
const BYTES_PER_SECOND: f64 = (1 << 20) as f64;

/// A call with little time allows less, down to [`MIN_GRACE`].
pub const GRACE: Duration = Duration::from_secs(1);
const MIN_GRACE: Duration = Duration::from_millis(250);

/// For a pause that has ordinary causes, or that may only look like one.
const LONG_GRACE: Duration = Duration::from_secs(5);

/// A call becomes urgent after this part of its time.
const URGENCY_DIVISOR: u32 = 4;

/// What a client holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Held {
    /// A request that has not arrived completely.
    Request,
    /// Commands that wait for the client: for its EXEC, or until it has read earlier replies.
    Commands,
    /// A response that the kernel has not taken completely.
    Response,
    /// Responses in the kernel. They show no progress until they are all sent.
    SendBuffer,
}

/// Memory for which the node waits for a client. It counts from its first [`Hold::poll_cut_off`] until it is dropped.
#[derive(Debug)]
pub struct Hold(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    held: Held,
    bytes: u64,
    last_progress: Instant,
    /// The time at which a client with the minimum rate would have come as far.
    due: Instant,
    /// When a call last asked for the memory, if there was no progress since.
    asked: Option<Instant>,
    /// Set once it is registered.
    task: Option<Waker>,
}

/// The holds of all clients, or of all peers. Cheap to clone; clones share them.
#[derive(Clone, Debug)]
pub struct Holders {
    holds: Arc<Mutex<Vec<Weak<Mutex<State>>>>>,
    min_grace: Duration,
}

/// A call that waits for memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    pub(crate) bytes: u64,
    /// What slow holders may have without being in its way.
    pub(crate) room: u64,
    pub(crate) since: Instant,
    pub(crate) deadline: Option<Instant>,
}

impl Hold {
    /// A hold that begins now.
    #[must_use]
    pub fn new(held: Held, bytes: u64) -> Self {
        let now = Instant::now();
        let due = if held == Held::SendBuffer { now + time_for(bytes) } else { now };
        Hold(Arc::new(Mutex::new(State { held, bytes, last_progress: due, due, asked: None, task: None })))
    }

    /// Changes its size.
    pub fn resize(&self, bytes: u64) {
        self.0.lock().bytes = bytes;
    }

    /// Records that the client has sent or read so many bytes.
    pub fn advance(&self, bytes: usize) {
        let mut state = self.0.lock();
        state.last_progress = Instant::now();
        state.due += time_for(bytes as u64);
        state.asked = None;
    }

    /// The time since the client last moved.
    #[must_use]
    pub fn idle_time(&self) -> Duration {
        self.0.lock().last_progress.elapsed()
    }

    /// Ready if the client must be cut off. Call it only after an attempt to make progress.
    pub fn poll_cut_off(&self, holders: &Holders, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.0.lock();
        if state.was_asked_within(GRACE) {
            return Poll::Ready(());
        }
        if state.bytes > 0 && state.task.replace(cx.waker().clone()).is_none() {
            drop(state);
            holders.register(self);
        }
        Poll::Pending
    }
}

fn time_for(bytes: u64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND)
}

impl State {
    fn was_asked_within(&self, time: Duration) -> bool {
        self.asked.is_some_and(|asked| asked.elapsed() < time)
    }

    fn has_stalled(&self, now: Instant) -> bool {
        let grace = match self.held {
            Held::Commands | Held::Response => GRACE,
            Held::Request | Held::SendBuffer => LONG_GRACE,
        };
        now > self.last_progress + grace
    }

    fn is_slow(&self, grace: Duration, now: Instant) -> bool {
        now > self.due.min(self.last_progress) + grace
    }
}

impl Demand {
    fn time_until_urgent(&self) -> Duration {
        self.deadline.map_or(Duration::MAX, |deadline| (deadline - self.since) / URGENCY_DIVISOR)
    }
}

impl Default for Holders {
    fn default() -> Self {
        Holders { holds: Arc::default(), min_grace: MIN_GRACE }
    }
}

impl Holders {
    /// For other nodes, whose connections carry the calls of many clients. One short deadline must not end them all.
    pub(crate) fn of_peers() -> Self {
        Holders { holds: Arc::default(), min_grace: GRACE }
    }

    fn register(&self, hold: &Hold) {
        let mut holds = self.holds.lock();
        if holds.len() == holds.capacity() {
            holds.retain(|hold| hold.strong_count() > 0);
            let alive = holds.len();
            holds.reserve(alive);
        }
        holds.push(Arc::downgrade(&hold.0));
    }

    /// Asks the largest slow holders for as much as a call needs. False if none is in its way.
    pub(crate) fn reclaim(&self, demand: Demand) -> bool {
        let mut slow = self.in_the_way(demand, demand.since.elapsed() >= demand.time_until_urgent());
        // Those that were just asked come first, because their memory is about to come back.
        slow.sort_by_cached_key(|hold| {
            let hold = hold.lock();
            (!hold.was_asked_within(RECLAIM_DELAY), Reverse(hold.bytes), hold.due)
        });
        let mut coming = 0;
        for hold in slow {
            let mut hold = hold.lock();
            if !hold.was_asked_within(GRACE) {
                hold.asked = Some(Instant::now());
                hold.task.iter().for_each(Waker::wake_by_ref);
            }
            if hold.was_asked_within(RECLAIM_DELAY) {
                coming += hold.bytes;
            }
            if coming >= demand.bytes {
                break;
            }
        }
        coming > 0
    }

    /// Whether a call could reclaim memory now, if it were urgent or not.
    pub(crate) fn could_reclaim(&self, demand: Demand, is_urgent: bool) -> bool {
        !self.in_the_way(demand, is_urgent).is_empty()
    }

    /// The holds that must yield to a call. One that moves, however slowly, yields only to an urgent call or a much
    /// smaller one. Otherwise slow clients would cut each other off, and none would finish.
    fn in_the_way(&self, demand: Demand, is_urgent: bool) -> Vec<Arc<Mutex<State>>> {
        let now = Instant::now();
        let grace = demand.time_until_urgent().clamp(self.min_grace, GRACE);
        let mut slow = Vec::new();
        let mut slow_bytes = 0;
        self.holds.lock().retain(|hold| {
            let Some(hold) = hold.upgrade() else { return false };
            let state = hold.lock();
            let has_priority = is_urgent || state.bytes / 2 > demand.bytes;
            if state.has_stalled(now) || (has_priority && state.is_slow(grace, now)) {
                slow_bytes += state.bytes;
                slow.push(Arc::clone(&hold));
            }
            true
        });
        if slow_bytes > demand.room { slow } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests;
