//! The callers on this node that wait for a primary, which may ask whether they still do (O4).

use std::collections::{BTreeMap, BTreeSet};

use groupcache_cluster::operation::Update;
use groupcache_cluster::simulation::random_state;
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_store::metadata::Item;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::layout::{Instance, Layout};
use crate::wire::command::CallId;

/// Clock rates may differ by 1/64.
const DRIFT_SHARE: u64 = 64;

/// The most calls whose notice or answer is still expected. Forgetting them only causes duplicate notices.
const MAX_ANNOUNCED: usize = 4096;

/// Passes an entry to the caller of an update, and takes its decision.
pub(crate) type Decider = mpsc::Sender<(Option<Item>, oneshot::Sender<Update>)>;

pub(crate) struct Callers {
    origin: Instance,
    state: Mutex<CallersState>,
    /// The start of the group's clock.
    started: Instant,
}

#[derive(Default)]
struct CallersState {
    last_number: u64,
    /// By the number of the call.
    waiting: BTreeMap<u64, Caller>,
    /// The last reading of each primary's clock.
    clocks: BTreeMap<Instance, ClockReading>,
    /// The writes of which either the answer or the notice has arrived.
    announced: BTreeSet<u64>,
}

struct Caller {
    /// An update has one until it is asked.
    decider: Option<Decider>,
    deadlines: WriteDeadlines,
}

struct ClockReading {
    theirs: u64,
    /// This node's time when the reading arrived.
    received: u64,
}

/// A caller waits until this is dropped.
pub(crate) struct Waiting<'a> {
    callers: &'a Callers,
    pub(crate) id: CallId,
}

impl Waiting<'_> {
    /// Ends the wait. Returns true if this is an update whose caller has made no decision.
    pub(crate) fn cancel_undecided(self) -> bool {
        let caller = self.callers.state.lock().waiting.remove(&self.id.number);
        caller.is_some_and(|caller| caller.decider.is_some())
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.callers.state.lock().waiting.remove(&self.id.number);
    }
}

impl Callers {
    pub(crate) fn new(now: Instant) -> Self {
        Callers { origin: random_state().hash_one(0u8), state: Mutex::default(), started: now }
    }

    /// A time on the group's clock, which counts microseconds from 1.
    pub(crate) fn micros(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.started).as_micros()).unwrap_or(0) + 1
    }

    pub(crate) fn register(&self, decider: Option<&Decider>, deadlines: WriteDeadlines) -> Waiting<'_> {
        let mut state = self.state.lock();
        state.last_number += 1;
        let number = state.last_number;
        state.waiting.insert(number, Caller { decider: decider.cloned(), deadlines });
        Waiting { callers: self, id: CallId { origin: self.origin, number } }
    }

    /// A caller whose attempt has expired counts as gone, because this node may not have noticed that it is (A1).
    pub(crate) fn is_waiting(&self, id: CallId, now: Instant) -> bool {
        let state = self.state.lock();
        let caller = state.waiting.get(&id.number);
        id.origin == self.origin && caller.is_some_and(|caller| !caller.deadlines.has_attempt_expired(now))
    }

    /// The decision of an update's caller; `None` if it has given up.
    pub(crate) async fn decide(&self, id: CallId, present: Option<Item>) -> Option<Update> {
        if id.origin != self.origin {
            return None;
        }
        // Taken under the lock, so that either this call or `cancel_undecided` gets it, never both.
        let decider = self.state.lock().waiting.get_mut(&id.number)?.decider.take()?;
        let (decision, decided) = oneshot::channel();
        decider.send((present, decision)).await.ok()?;
        decided.await.ok()
    }

    pub(crate) fn note_clock(&self, instance: Instance, theirs: u64, now: Instant) {
        self.state.lock().clocks.insert(instance, ClockReading { theirs, received: self.micros(now) });
    }

    /// A time that the clock of another instance has certainly reached.
    pub(crate) fn clock_of(&self, instance: Instance, now: Instant) -> u64 {
        self.state.lock().clocks.get(&instance).map_or(1, |reading| {
            let elapsed = self.micros(now).saturating_sub(reading.received);
            reading.theirs.saturating_add(elapsed - elapsed.div_ceil(DRIFT_SHARE))
        })
    }

    pub(crate) fn keep_clocks_of(&self, layout: &Layout) {
        self.state.lock().clocks.retain(|instance, _| !layout.has_lost(*instance));
    }

    /// A listener learns of its own write twice, from the answer and from a notice. Returns true the first time, so
    /// that its clients are told once, and before the call ends.
    pub(crate) fn is_first_report(&self, id: CallId) -> bool {
        let announced = &mut self.state.lock().announced;
        if announced.len() >= MAX_ANNOUNCED {
            announced.pop_first();
        }
        if id.origin != self.origin {
            return true;
        }
        let is_first = announced.insert(id.number);
        if !is_first {
            announced.remove(&id.number);
        }
        is_first
    }
}
