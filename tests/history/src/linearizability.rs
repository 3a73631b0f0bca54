//! Searches for a valid order of a history, with the Wing-Gong-Lowe checker of `todc-utils`.

use std::cell::Cell;
use std::marker::PhantomData;
use std::time::Duration;

use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

use crate::guarantee::Guarantee;
use crate::operation::{Change, Operation, Value};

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

impl Step<'_> {
    /// What the operation may find if the key holds `stored`: the entry, or nothing if it may be expired or lost.
    fn may_find(&self, stored: Option<Entry>) -> impl Iterator<Item = Option<Entry>> {
        let is_gone = |entry: Entry| {
            let earliest = entry.expiry.0.min(entry.earliest_loss);
            earliest < Duration::MAX && earliest <= self.effective_by
        };
        let alive = stored.filter(|entry| self.operation.called <= entry.expiry.1);
        alive.map(Some).into_iter().chain(stored.is_none_or(is_gone).then_some(None))
    }

    /// What the key holds afterwards; `None` if the reply contradicts `found`.
    fn result(&self, stored: Option<Entry>, found: Option<Entry>) -> Option<Option<Entry>> {
        let Operation { call, called, .. } = *self.operation;
        let (reply, change) = call.apply(found.map(|entry| entry.value));
        if self.operation.reply().is_some_and(|actual| actual != reply) {
            return None;
        }
        let expiry = |ttl| self.guarantee.expiry(called..self.effective_by, ttl);
        let entry =
            |value, expiry| Entry { value, expiry, earliest_loss: self.guarantee.earliest_loss(called) };
        Some(match change {
            Change::Keep => stored,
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
                possible.extend(step.may_find(stored).filter_map(|found| step.result(stored, found)));
            }
        }
        possible.sort_unstable();
        possible.dedup();
        let barrier =
            if operation.is_barrier() { state.barrier.max(operation.called) } else { state.barrier };
        (!possible.is_empty(), RegisterState { possible, barrier })
    }
}
