//! Breadth-first search of all possible states, for the shortest counterexample.

use crate::checker::Violation;
use crate::model::{Model, Transition};
use crate::pack::{Packed, pack, unpack};
use crate::states::States;
use crate::world::{Phase, World};

/// The progress of a search, reported after every 65,536 expanded states.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The number of states found.
    pub found: usize,
    /// The number of states from which all steps were tried.
    pub expanded: usize,
    /// The number of steps from the start to the states that are being expanded.
    pub depth: usize,
}

/// How a search ended.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// All states were explored without a violation.
    Exhausted,
    /// The state limit was reached without a violation.
    Truncated,
    /// A Get violates the guarantee. The list holds the steps that lead there, each with the resulting state.
    Violated(Violation, Vec<(Transition, World)>),
}

/// The result of a search.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// How the search ended.
    pub verdict: Verdict,
    /// The number of states found.
    pub states: usize,
    /// The number of steps to the farthest state.
    pub depth: usize,
    /// The number of steps with which the Remove succeeds. Without any, the search proves nothing.
    pub successes: usize,
    /// How many of those steps follow fencing and a second round.
    pub after_fences: usize,
}

impl Outcome {
    /// The length of the counterexample, if there is one.
    #[must_use]
    pub fn steps(&self) -> Option<usize> {
        match &self.verdict {
            Verdict::Violated(_, trace) => Some(trace.len()),
            Verdict::Exhausted | Verdict::Truncated => None,
        }
    }
}

impl Model {
    /// Searches until all states are explored, `limit` states are found, or the guarantee is violated.
    pub fn search(&self, limit: usize, mut report: impl FnMut(Progress)) -> Outcome {
        let mut seen = States::new();
        let first = self.start();
        seen.add(pack(&first), 0);
        let mut outcome =
            Outcome { verdict: Verdict::Exhausted, states: 1, depth: 0, successes: 0, after_fences: 0 };
        let mut expanded = 0;
        let mut layer_end = 1;
        let mut violated = None;
        let mut next = Vec::new();
        while expanded < seen.len() && violated.is_none() {
            if expanded == layer_end {
                layer_end = seen.len();
                outcome.depth += 1;
            }
            if expanded % (1 << 16) == 0 {
                report(Progress { found: seen.len(), expanded, depth: outcome.depth });
            }
            if seen.len() >= limit {
                outcome.verdict = Verdict::Truncated;
                break;
            }
            let from = *seen.state(expanded);
            let world = unpack(&from);
            next.clear();
            self.each_step(&world, &mut |step, to| {
                if step == Transition::Succeed {
                    outcome.successes += 1;
                    outcome.after_fences += usize::from(world.remove.phase != Phase::Round1);
                }
                let packed = pack(&to);
                if packed != from && (self.to_the_end || !Self::harmless(&to)) {
                    next.push((packed, to.remove.phase == Phase::Done));
                }
            });
            std::hint::black_box(seen.prefetch(next.iter().map(|(state, _)| state)));
            for (state, done) in next.drain(..) {
                if seen.add(state, expanded) && done && violated.is_none() {
                    let number = seen.len() - 1;
                    violated = self.violation(&unpack(&state)).map(|violation| (violation, number));
                }
            }
            expanded += 1;
        }
        outcome.states = seen.len();
        if let Some((violation, last)) = violated {
            outcome.verdict = Verdict::Violated(violation, self.trace(&seen, last));
        }
        outcome
    }

    /// The steps from the start to the state with this number.
    fn trace(&self, seen: &States<Packed>, last: usize) -> Vec<(Transition, World)> {
        let mut numbers = vec![last];
        let mut number = last;
        while number != 0 {
            number = seen.parent(number);
            numbers.push(number);
        }
        numbers.reverse();
        let mut trace = Vec::new();
        for pair in numbers.windows(2) {
            let from = unpack(seen.state(pair[0]));
            let to = unpack(seen.state(pair[1]));
            let mut found = None;
            self.each_step(&from, &mut |step, next| {
                if next == to && found.is_none() {
                    found = Some(step);
                }
            });
            trace.extend(found.map(|step| (step, to)));
        }
        trace
    }
}
