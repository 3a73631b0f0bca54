//! Late writes (O2, O4): three callers write one key through other nodes, and each may give up at any time.
//!
//! The time in a forwarded write is modeled by what it shows: whether another write has arrived since. An earlier time
//! only causes needless confirmations, and those are modeled too. The primary changes once.

use crate::key_value::explorer::{Machine, Violation};
use crate::key_value::rules::{Rule, Rules};

const CALLERS: usize = 3;

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Stage {
    #[default]
    NotCalled,
    Forwarded {
        is_outdated: bool,
        is_overtaken: bool,
    },
    /// In the key's queue, like the next two.
    Confirming,
    /// The origin's answer is on its way.
    Confirmed,
    Admitted,
    Refused,
    Applied,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Call {
    stage: Stage,
    is_addition: bool,
    is_waiting: bool,
    /// The callers that had given up when this one began.
    follows: [bool; CALLERS],
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Callers {
    calls: [Call; CALLERS],
    queue: Vec<usize>,
    has_new_primary: bool,
    is_violated: bool,
}

#[derive(Debug)]
pub(super) enum Event {
    Set(usize),
    Add(usize),
    GiveUp(usize),
    Arrive(usize),
    ArriveWithEarlyTime(usize),
    AskOrigin(usize),
    ReceiveConfirmation(usize),
    Evaluate(usize),
    ForwardAgain(usize),
    ChangePrimary,
}

const FORWARDED: Stage = Stage::Forwarded { is_outdated: false, is_overtaken: false };

impl Machine for Callers {
    type Setup = Rules;
    type Event = Event;

    fn start(_: &Rules) -> Self {
        Callers::default()
    }

    fn events(&self, rules: &Rules, visit: &mut impl FnMut(Event)) {
        for (at, call) in self.calls.iter().enumerate() {
            let is_next = at == 0 || self.calls[at - 1].stage != Stage::NotCalled;
            let is_first = self.queue.first() == Some(&at) || !rules.has(Rule::O4Queue);
            match call.stage {
                Stage::NotCalled if is_next => {
                    [Event::Set(at), Event::Add(at)].into_iter().for_each(&mut *visit);
                }
                Stage::Forwarded { .. } => {
                    visit(Event::Arrive(at));
                    visit(Event::ArriveWithEarlyTime(at));
                }
                Stage::Confirming => visit(Event::AskOrigin(at)),
                Stage::Confirmed => visit(Event::ReceiveConfirmation(at)),
                Stage::Admitted if is_first => visit(Event::Evaluate(at)),
                Stage::Refused if call.is_waiting => visit(Event::ForwardAgain(at)),
                _ => {}
            }
            if call.is_waiting {
                visit(Event::GiveUp(at));
            }
        }
        if !self.has_new_primary {
            visit(Event::ChangePrimary);
        }
    }

    fn apply(&mut self, rules: &Rules, event: &Event) {
        match *event {
            Event::Set(at) | Event::Add(at) => {
                let follows = self.calls.map(|call| call.stage != Stage::NotCalled && !call.is_waiting);
                let is_addition = matches!(event, Event::Add(_));
                self.calls[at] = Call { stage: FORWARDED, is_addition, is_waiting: true, follows };
            }
            Event::GiveUp(at) => self.calls[at].is_waiting = false,
            Event::Arrive(at) => self.arrive(at, false, *rules),
            Event::ArriveWithEarlyTime(at) => self.arrive(at, true, *rules),
            Event::AskOrigin(at) if self.calls[at].is_waiting => self.calls[at].stage = Stage::Confirmed,
            Event::AskOrigin(at) => self.leave_queue(at, Stage::Refused),
            Event::ReceiveConfirmation(at) => self.calls[at].stage = Stage::Admitted,
            Event::Evaluate(at) => {
                let commutes = |other: &Call| other.is_addition && self.calls[at].is_addition;
                let is_harmed =
                    |other: &Call| other.stage == Stage::Applied && other.follows[at] && !commutes(other);
                self.is_violated = self.calls.iter().any(is_harmed);
                self.leave_queue(at, Stage::Applied);
            }
            Event::ForwardAgain(at) => self.calls[at].stage = FORWARDED,
            Event::ChangePrimary => {
                self.has_new_primary = true;
                self.queue.drain(..).for_each(|at| self.calls[at].stage = Stage::Refused);
                for call in self.calls.iter_mut().filter(|it| matches!(it.stage, Stage::Forwarded { .. })) {
                    // A node knows nothing of the writes that have arrived at another primary.
                    call.stage = Stage::Forwarded { is_outdated: true, is_overtaken: false };
                }
            }
        }
    }

    fn violation(&self, _: &Rules) -> Option<Violation> {
        self.is_violated.then_some(Violation::LateWrite)
    }

    fn is_success(&self, _: &Rules) -> bool {
        self.calls.iter().all(|call| call.stage == Stage::Applied)
    }
}

impl Callers {
    fn arrive(&mut self, at: usize, has_early_time: bool, rules: Rules) {
        let Call { stage: Stage::Forwarded { is_outdated, is_overtaken }, is_addition, .. } = self.calls[at]
        else {
            return;
        };
        if is_outdated && rules.has(Rule::O2Commands) {
            self.calls[at].stage = Stage::Refused;
            return;
        }
        let is_late = (is_overtaken || has_early_time) && rules.has(Rule::O4Confirm);
        self.calls[at].stage = if is_late { Stage::Confirming } else { Stage::Admitted };
        self.queue.push(at);
        for other in &mut self.calls {
            if let Stage::Forwarded { is_overtaken, .. } = &mut other.stage {
                *is_overtaken |= !is_addition || (!other.is_addition && rules.has(Rule::O4Additions));
            }
        }
    }

    fn leave_queue(&mut self, at: usize, stage: Stage) {
        self.queue.retain(|other| *other != at);
        self.calls[at].stage = stage;
    }
}
