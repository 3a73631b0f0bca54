//! Searches for a valid order of a history, with the Wing-Gong-Lowe checker of `todc-utils`.

use std::cell::Cell;
use std::marker::PhantomData;
use std::time::Duration;

use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

use crate::guarantee::Guarantee;
use crate::operation::{Call, Change, Operation, Value};

/// The search ends after this many steps, which take seconds. The problem is NP-complete.
const MAX_STEPS: u64 = 3_000_000;

/// Whether the history is linearizable; `None` if the search took too many steps.
pub(crate) fn is_linearizable(operations: &[Operation], guarantee: &Guarantee) -> Option<bool> {
    if operations.is_empty() {
        return Some(true);
    }
    let steps_left = Cell::new(MAX_STEPS);
    let step = |operation| Step {
        operation,
        effective_by: operation.effective_by(operations),
        guarantee,
        steps_left: &steps_left,
    };
    let steps: Vec<Step<'_>> = operations.iter().map(step).collect();
    let mut events = Vec::new();
    for (index, step) in steps.iter().enumerate() {
        events.extend([(step.operation.called, false, index), (step.effective_by, true, index)]);
    }
    events.sort_unstable();
    // Each operation is a process of its own, because a caller continues while its failed write is still open.
    let action = |(_, is_end, index): (Duration, bool, usize)| {
        (index, if is_end { Action::Response(&steps[index]) } else { Action::Call(&steps[index]) })
    };
    let history = History::from_actions(events.into_iter().map(action).collect());
    let found = WGLChecker::<Register<'_>>::is_linearizable(history);
    (found || steps_left.get() > 0).then_some(found)
}

/// A stored value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Entry {
    value: Value,
    /// Its earliest and latest expiry.
    expiry: (Duration, Duration),
    earliest_loss: Duration,
    earliest_eviction: Duration,
    /// Set once a replica has shown its eviction. Only reads find it then, and only until this time.
    evicted_by: Option<Duration>,
}

/// The state of the key after some operations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct RegisterState {
    /// What the key may hold, sorted. There are several possibilities after a write whose outcome is unknown.
    possible: Vec<Option<Entry>>,
    /// The latest call of a successful Set or Delete.
    barrier: Duration,
}

/// An operation with what the search needs to apply it.
#[derive(Debug)]
struct Step<'a> {
    operation: &'a Operation,
    effective_by: Duration,
    guarantee: &'a Guarantee,
    steps_left: &'a Cell<u64>,
}

/// One possible result of looking a key up.
#[derive(Clone, Copy)]
struct Lookup {
    found: Option<Entry>,
    /// What later operations may find, unless this one writes.
    left: Option<Entry>,
}

/// An operation's reply does not fit a lookup.
struct Contradiction;

impl Step<'_> {
    /// What the operation may find if the key holds `stored`.
    fn lookups(&self, stored: Option<Entry>) -> impl Iterator<Item = Lookup> {
        let hit =
            stored.filter(|entry| self.may_find(*entry)).map(|_| Lookup { found: stored, left: stored });
        let has_come = |time: Duration| time < Duration::MAX && time <= self.effective_by;
        let miss = |left| Some(Lookup { found: None, left });
        let miss = match stored {
            None => miss(None),
            // Nodes may disagree on a loss, so a later operation may still find the entry.
            Some(entry) if has_come(entry.earliest_loss) && !self.is_loss_final() => miss(stored),
            Some(entry) if has_come(entry.earliest_loss.min(entry.earliest_eviction)) => {
                miss(self.after_eviction(entry))
            }
            Some(entry) if has_come(entry.expiry.0) => miss(None),
            Some(_) => None,
        };
        hit.into_iter().chain(miss)
    }

    /// Once a group that evicts has healed, a lost entry counts as evicted. Otherwise one failure would excuse any
    /// later disagreement about the entries from before it.
    fn is_loss_final(&self) -> bool {
        let Guarantee { eviction, losses, .. } = self.guarantee;
        eviction.is_some()
            && losses.iter().all(|loss| loss.end < self.operation.called || self.effective_by < loss.start)
    }

    fn may_find(&self, entry: Entry) -> bool {
        let Operation { call, called, .. } = *self.operation;
        called <= entry.expiry.1 && entry.evicted_by.is_none_or(|end| call == Call::Get && called <= end)
    }

    /// What is left of an entry that the operation has found evicted. A read in a Replicated group may see an eviction
    /// before it commits.
    fn after_eviction(&self, entry: Entry) -> Option<Entry> {
        let Operation { call, called, ended, .. } = *self.operation;
        if !self.guarantee.is_replicated || call != Call::Get {
            return None;
        }
        let replicated_by = self.guarantee.eviction.as_ref()?.replicated_by(called..ended);
        Some(Entry { evicted_by: entry.evicted_by.into_iter().chain(replicated_by).min(), ..entry })
    }

    /// What the key holds afterwards.
    fn result(&self, Lookup { found, left }: Lookup) -> Result<Option<Entry>, Contradiction> {
        let Operation { call, called, .. } = *self.operation;
        let (reply, change) = call.apply(found.map(|entry| entry.value));
        if self.operation.reply().is_some_and(|actual| actual != reply) {
            return Err(Contradiction);
        }
        let expiry = |ttl| self.guarantee.expiry(called..self.effective_by, ttl);
        let entry = |value, expiry| Entry {
            value,
            expiry,
            earliest_loss: self.guarantee.earliest_loss(called),
            earliest_eviction: self.guarantee.earliest_eviction(called),
            evicted_by: None,
        };
        Ok(match change {
            Change::Keep => left,
            Change::Store(value, ttl) => Some(entry(value, expiry(ttl))),
            Change::Update(value) => Some(entry(value, found.map_or(expiry(None), |found| found.expiry))),
            Change::Remove => None,
        })
    }
}

struct Register<'a>(PhantomData<&'a ()>);

impl<'a> Specification for Register<'a> {
    type State = RegisterState;
    type Operation = &'a Step<'a>;

    fn init() -> RegisterState {
        RegisterState { possible: vec![None], barrier: Duration::ZERO }
    }

    fn apply(step: &&'a Step<'a>, state: &RegisterState) -> (bool, RegisterState) {
        let Some(left) = step.steps_left.get().checked_sub(1) else {
            return (false, RegisterState::default());
        };
        step.steps_left.set(left);
        let operation = step.operation;
        let mut possible = if operation.reply().is_none() { state.possible.clone() } else { Vec::new() };
        if !operation.is_cancelled_by(state.barrier) {
            for &stored in &state.possible {
                possible.extend(step.lookups(stored).filter_map(|lookup| step.result(lookup).ok()));
            }
        }
        possible.sort_unstable();
        possible.dedup();
        let barrier =
            if operation.is_barrier() { state.barrier.max(operation.called) } else { state.barrier };
        (!possible.is_empty(), RegisterState { possible, barrier })
    }
}
