//! Breadth-first search of any model of key-value writes, near caches or suspension, for the shortest counterexample.

use std::fmt::{self, Debug, Display};
use std::hash::Hash;

use crate::states::States;

/// A state of a model.
pub(crate) trait Machine: Clone + Eq + Hash {
    /// The bounds of a search, and the rules that are enabled.
    type Setup;
    /// An event, as a counterexample shows it.
    type Event: Debug;

    fn start(setup: &Self::Setup) -> Self;

    /// Passes every event that can happen now to `visit`.
    fn events(&self, setup: &Self::Setup, visit: &mut impl FnMut(Self::Event));

    fn apply(&mut self, setup: &Self::Setup, event: &Self::Event);

    fn violation(&self, setup: &Self::Setup) -> Option<Violation>;

    /// True if the mechanism has done its job. A search that finds no such state proves nothing.
    fn is_success(&self, setup: &Self::Setup) -> bool;
}

/// A guarantee that does not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Violation {
    /// Two nodes serve as the primary of the key.
    TwoPrimaries,
    /// A node serves a value that was overwritten or deleted.
    OldValue,
    /// An acknowledged write is missing, although the failures were within the limit.
    LostWrite,
    /// Replicas differ, and nothing will repair them.
    Diverged,
    /// An increment has counted twice.
    AppliedTwice,
    /// An abandoned write is applied after one that was called later.
    LateWrite,
    /// A node must exceed its limit, or drop an entry on its own.
    OverLimit,
    /// A write is refused although there was room for it all the time.
    NeedlessRefusal,
}

/// The result of a search.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The number of states found.
    pub states: usize,
    /// How many of them show that the mechanism works.
    pub successes: usize,
    /// True if all states were explored.
    pub is_exhausted: bool,
    /// The first violation.
    pub violation: Option<Violation>,
    /// The events that lead to it.
    pub trace: Vec<String>,
}

impl Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.violation {
            Some(violation) => write!(f, "VIOLATED in {} steps: {violation:?}", self.trace.len())?,
            None if self.is_exhausted => write!(f, "holds, exhausted")?,
            None => write!(f, "holds, truncated")?,
        }
        write!(f, ", {} states", self.states)?;
        self.trace.iter().zip(1..).try_for_each(|(event, number)| write!(f, "\n{number:>4}  {event}"))
    }
}

/// Searches until all states are explored, `limit` states are found, or a guarantee is violated.
pub(crate) fn search<M: Machine>(setup: &M::Setup, limit: usize) -> Outcome {
    let mut seen = States::new();
    let mut outcome = Outcome::default();
    let mut expanded = 0;
    seen.add(M::start(setup), 0);
    while expanded < seen.len() && seen.len() < limit {
        let state: M = seen.state(expanded).clone();
        outcome.violation = state.violation(setup);
        if outcome.violation.is_some() {
            outcome.trace = trace(setup, &seen, expanded);
            break;
        }
        outcome.successes += usize::from(state.is_success(setup));
        state.events(setup, &mut |event| {
            seen.add(after(setup, &state, &event), expanded);
        });
        expanded += 1;
    }
    Outcome { states: seen.len(), is_exhausted: expanded == seen.len(), ..outcome }
}

fn after<M: Machine>(setup: &M::Setup, state: &M, event: &M::Event) -> M {
    let mut next = state.clone();
    next.apply(setup, event);
    next
}

/// The events from the start to the state with this number.
fn trace<M: Machine>(setup: &M::Setup, seen: &States<M>, mut number: usize) -> Vec<String> {
    let mut events = Vec::new();
    while number != 0 {
        let from = seen.state(seen.parent(number));
        let mut found = None;
        from.events(setup, &mut |event| {
            if found.is_none() && after(setup, from, &event) == *seen.state(number) {
                found = Some(format!("{event:?}"));
            }
        });
        events.extend(found);
        number = seen.parent(number);
    }
    events.reverse();
    events
}
