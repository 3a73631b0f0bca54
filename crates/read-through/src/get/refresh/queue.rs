//! The refreshes that are due, and the tasks that send them. Each task makes one call at a time.
//!
//! Entries that are read more often while they wait go first, and otherwise the oldest. So a scan of expired keys does
//! not keep a popular one stale.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::mem::take;
use std::sync::Arc;

use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};
use parking_lot::Mutex;

use crate::cache::stale::FoundEntry;
use crate::get::miss::FLIGHT_BYTES;

/// The limit on waiting refreshes, and likewise on audits. Beyond it, a later read of the entry tries again.
const MAX_WAITING: usize = 16_384;

/// This many may wait however little working memory is free.
const MIN_WAITING: usize = 64;

/// The limit on concurrent calls that are not full, apart from slow ones. Further keys wait, and so share a call.
const PARTIAL_CALLS: usize = 4;

/// Why an entry is refreshed, the more urgent reason first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    /// It has expired, or soon will.
    Expiry,
    Audit,
}

/// How much may be sent now.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) keys_per_call: usize,
    /// Concurrent calls, at least one.
    pub(super) calls: usize,
    /// The same if the next one is for audits; zero while the source is busy.
    pub(super) audit_calls: usize,
}

impl Limits {
    fn calls_for(self, reason: Reason) -> usize {
        match reason {
            Reason::Expiry => self.calls,
            Reason::Audit => self.audit_calls,
        }
    }
}

/// The next step of a sender.
pub(super) enum Step {
    /// With the memory for their flights.
    Send(Vec<FoundEntry>, Charge),
    /// Only audits wait, and the source is busy.
    Pause,
    /// It does not count as a sender any more.
    Stop,
}

/// No more refreshes can wait.
pub(super) struct QueueFull;

struct Waiting {
    /// Identifies the entry.
    id: u64,
    found: FoundEntry,
}

impl Waiting {
    fn bytes(&self) -> usize {
        // The tables may have twice the room that they use.
        2 * (size_of::<Self>() + size_of::<Rank>() + size_of::<(u64, Place)>())
            + self.found.entry.key.as_bytes().len()
    }
}

/// The order in a queue: by the binary logarithm of an entry's reads, so that it seldom moves, and then by arrival.
type Rank = (Reverse<u32>, u64);

/// Where an entry waits.
#[derive(Clone, Copy)]
struct Place {
    reason: Reason,
    reads: u32,
    arrival: u64,
}

impl Place {
    fn rank(self) -> Rank {
        (Reverse(self.reads.ilog2()), self.arrival)
    }
}

pub(super) struct RefreshQueue(Arc<Mutex<Queues>>);

struct Queues {
    /// By [`Reason`].
    waiting: [BTreeMap<Rank, Waiting>; 2],
    places: HashMap<u64, Place>,
    arrivals: u64,
    memory: Charge,
    senders: usize,
    /// Those of them whose call is slow.
    slow_senders: usize,
}

impl Queues {
    /// Counts a read of a waiting entry, which may move it ahead. False if it does not wait.
    fn count_read(&mut self, id: u64, reason: Reason) -> bool {
        let Some(place) = self.places.get_mut(&id) else { return false };
        let old = *place;
        place.reads = old.reads.saturating_add(1);
        place.reason = old.reason.min(reason);
        if (place.reason, place.rank()) != (old.reason, old.rank())
            && let Some(waiting) = self.waiting[old.reason as usize].remove(&old.rank())
        {
            self.waiting[place.reason as usize].insert(place.rank(), waiting);
        }
        true
    }

    /// The reason of the next call, and how many senders it allows. `None` if nothing waits.
    fn next_call(&self, limits: Limits) -> Option<(Reason, usize)> {
        let reason = [Reason::Expiry, Reason::Audit]
            .into_iter()
            .find(|reason| !self.waiting[*reason as usize].is_empty())?;
        let calls = limits.calls_for(reason);
        let is_full = self.waiting[reason as usize].len() >= limits.keys_per_call;
        Some((reason, if is_full { calls } else { calls.min(PARTIAL_CALLS + self.slow_senders) }))
    }
}

impl RefreshQueue {
    pub(super) fn new(memory: &WorkingMemory) -> Self {
        let memory = memory.charge(Purpose::Refresh);
        let queues = Queues {
            waiting: Default::default(),
            places: HashMap::new(),
            arrivals: 0,
            memory,
            senders: 0,
            slow_senders: 0,
        };
        RefreshQueue(Arc::new(Mutex::new(queues)))
    }

    /// Adds an entry, unless one with this id waits already.
    pub(super) fn push(&self, id: u64, found: &FoundEntry, reason: Reason) -> Result<(), QueueFull> {
        let queues = &mut *self.0.lock();
        if queues.count_read(id, reason) {
            return Ok(());
        }
        let waiting = Waiting { id, found: found.clone() };
        let queue = &mut queues.waiting[reason as usize];
        if queue.len() < MIN_WAITING {
            queues.memory.resize(queues.memory.bytes() + waiting.bytes());
        } else if queue.len() >= MAX_WAITING || !queues.memory.try_grow(waiting.bytes()) {
            return Err(QueueFull);
        }
        queues.arrivals += 1;
        let place = Place { reason, reads: 1, arrival: queues.arrivals };
        queues.places.insert(id, place);
        queue.insert(place.rank(), waiting);
        Ok(())
    }

    /// Records that an entry was served after its expiry. Reads do not wait for each other just to be counted.
    pub(super) fn count_stale_read(&self, id: u64) {
        if let Some(mut queues) = self.0.try_lock() {
            queues.count_read(id, Reason::Expiry);
        }
    }

    /// Another sender, if the waiting entries need one.
    pub(super) fn new_sender_if_needed(&self, limits: Limits) -> Option<Sender> {
        let mut queues = self.0.lock();
        let (_, senders) = queues.next_call(limits)?;
        self.new_sender(&mut queues, senders.max(1))
    }

    /// A sender for a refresh that cannot wait, if the limits allow one.
    pub(super) fn new_sender_for(&self, reason: Reason, limits: Limits) -> Option<Sender> {
        self.new_sender(&mut self.0.lock(), limits.calls_for(reason))
    }

    fn new_sender(&self, queues: &mut Queues, max_senders: usize) -> Option<Sender> {
        if queues.senders >= max_senders {
            return None;
        }
        queues.senders += 1;
        Some(Sender { queues: self.0.clone(), is_slow: false, has_stopped: false })
    }
}

/// Counts as a sender until it stops or is dropped, as it is when its runtime ends.
pub(super) struct Sender {
    queues: Arc<Mutex<Queues>>,
    is_slow: bool,
    has_stopped: bool,
}

impl Sender {
    /// Call it at most once for each step.
    pub(super) fn note_slow_call(&mut self) {
        self.is_slow = true;
        self.queues.lock().slow_senders += 1;
    }

    /// The last sender stops only if nothing waits. It does so under the lock, or a new entry could rely on it.
    pub(super) fn next_step(&mut self, limits: Limits, memory: &WorkingMemory) -> Step {
        let queues = &mut *self.queues.lock();
        queues.slow_senders -= usize::from(take(&mut self.is_slow));
        let next = queues.next_call(limits);
        if next.is_none() {
            queues.waiting = Default::default();
            queues.places = HashMap::new();
        }
        let Some((reason, senders)) = next.filter(|(_, senders)| queues.senders <= 1.max(*senders)) else {
            queues.senders -= 1;
            self.has_stopped = true;
            return Step::Stop;
        };
        if senders == 0 {
            return Step::Pause;
        }
        let waiting = &mut queues.waiting[reason as usize];
        let mut flights = memory.charge(Purpose::Load);
        let mut count = limits.keys_per_call.min(waiting.len());
        while !flights.try_resize(count * FLIGHT_BYTES) && count > 1 {
            count /= 2;
        }
        let mut entries = Vec::with_capacity(count);
        for (_, next) in std::iter::from_fn(|| waiting.pop_first()).take(count) {
            queues.places.remove(&next.id);
            queues.memory.resize(queues.memory.bytes() - next.bytes());
            entries.push(next.found);
        }
        Step::Send(entries, flights)
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        let mut queues = self.queues.lock();
        queues.senders -= usize::from(!self.has_stopped);
        queues.slow_senders -= usize::from(self.is_slow);
    }
}
