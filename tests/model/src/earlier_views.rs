//! A getter returns what a transaction has read that began before its load (V1 to V4).
//!
//! There is one node, one key and one Remove. Leases and direct writes are replaced with what they guarantee: a Remove
//! either purges the node, or skips it while it has no lease or is not a replica of the key.

use crate::key_value::explorer::{Machine, Outcome, Violation, search};
use crate::key_value::rules::rules;

rules! {
    V1Purges: "The allowed age ends at the key's last purge",
    V1Dropped: "A purge still counts after its record was dropped",
    V1Lag: "It counts from the end of the source's lag",
    V2Changes: "The allowed age ends at the last change of the node's lease or restriction",
    V2Restart: "It ends at the start of the process",
    V2Reached: "A node that Removes may skip allows no age",
    V3Transit: "The getter measures its view's age when the request arrives, not when it was sent or earlier",
    V4Decline: "A getter with an older view declines",
}

/// The last tick of the clock.
const END: u8 = 6;

/// For this many ticks after a change, a view of the source may still show the old value.
const LAG: u8 = 1;

/// Searches all executions with some rules disabled.
#[must_use]
pub fn search_earlier_views(without: &[Rule], limit: usize) -> Outcome {
    search::<System>(&without.to_vec(), limit)
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Remove {
    #[default]
    NotBegun,
    /// The source has changed at this time.
    Committed(u8),
    /// The same, and the Remove has succeeded.
    Succeeded(u8),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct SourceView {
    began: u8,
    is_old: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Step {
    #[default]
    None,
    /// The request is on its way, with the allowed age.
    Requested(u8),
    /// The getter has returned what its view shows.
    Answered,
    Ended,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Load {
    step: Step,
    /// When the caller has made its call.
    called: u8,
    /// Its result may be cached: the ordinary checks (K1, K3) pass so far.
    is_current: bool,
    /// One of its waiters came after the Remove has succeeded.
    has_later_waiter: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct System {
    now: u8,
    remove: Remove,
    view: Option<SourceView>,
    /// The node has no lease, or is not a replica of the key.
    may_be_skipped: bool,
    changed: u8,
    /// The end of the lag after the key's last purge, in its record and in those that were dropped.
    record: u8,
    floor: u8,
    load: Load,
    is_cached: bool,
    has_served_old_value: bool,
}

#[derive(Debug)]
enum Event {
    Tick,
    BeginView {
        is_old: bool,
    },
    Commit,
    Purge,
    SkipNode,
    DropRecord,
    /// The node loses or regains its lease, or its restriction begins or ends.
    ChangeState,
    Restart,
    Call,
    SendRequest,
    ReceiveRequest,
    ReceiveResult,
}

impl System {
    /// Events within a tick have no order, so a tick's changes count from its end.
    fn next_tick(&self) -> u8 {
        self.now + 1
    }

    /// `None` if not even a view of this tick is allowed.
    fn allowed_age(&self, without: &[Rule]) -> Option<u8> {
        if self.may_be_skipped && !without.contains(&Rule::V2Reached) {
            return None;
        }
        let mut since = self.changed;
        if !without.contains(&Rule::V1Purges) {
            since = since.max(self.record);
        }
        if !without.contains(&Rule::V1Dropped) {
            since = since.max(self.floor);
        }
        self.now.checked_sub(since)
    }

    fn send_request(&mut self, without: &[Rule]) {
        self.load.step = self.allowed_age(without).map_or(Step::Ended, Step::Requested);
        self.load.is_current = !self.may_be_skipped;
        self.load.has_later_waiter = matches!(self.remove, Remove::Succeeded(_));
    }

    fn receive_request(&mut self, without: &[Rule], allowed: u8) {
        let measured = if without.contains(&Rule::V3Transit) { self.load.called } else { self.now };
        let fits = self.view.is_some_and(|view| measured.saturating_sub(view.began) <= allowed);
        self.load.step =
            if fits || without.contains(&Rule::V4Decline) { Step::Answered } else { Step::Ended };
    }

    fn purge(&mut self, without: &[Rule]) {
        let lag = if without.contains(&Rule::V1Lag) { 0 } else { LAG };
        self.record = self.next_tick() + lag;
        self.is_cached = false;
        self.load.is_current = false;
        self.finish_remove();
    }

    fn finish_remove(&mut self) {
        if let Remove::Committed(at) = self.remove {
            self.remove = Remove::Succeeded(at);
        }
    }

    /// The node keeps no entry across this, which is what catching up and dropping foreign entries amount to. The
    /// purges that it has missed have their lag then.
    fn note_change(&mut self, is_recorded: bool) {
        self.is_cached = false;
        self.load.is_current = false;
        if is_recorded {
            self.changed = self.next_tick() + LAG;
        }
    }

    fn has_old_view(&self) -> bool {
        self.view.is_some_and(|view| view.is_old)
    }
}

impl Machine for System {
    type Setup = Vec<Rule>;
    type Event = Event;

    fn start(_: &Vec<Rule>) -> Self {
        System::default()
    }

    fn events(&self, _: &Vec<Rule>, visit: &mut impl FnMut(Event)) {
        if self.now < END {
            visit(Event::Tick);
        }
        if self.view.is_none() {
            let may_be_old = match self.remove {
                Remove::NotBegun => true,
                Remove::Committed(at) | Remove::Succeeded(at) => self.now <= at + LAG,
            };
            visit(Event::BeginView { is_old: may_be_old });
        }
        match self.remove {
            Remove::NotBegun => visit(Event::Commit),
            Remove::Committed(_) if self.may_be_skipped => visit(Event::SkipNode),
            Remove::Committed(_) => visit(Event::Purge),
            Remove::Succeeded(_) => {}
        }
        visit(Event::DropRecord);
        visit(Event::ChangeState);
        visit(Event::Restart);
        match self.load.step {
            Step::None if self.view.is_some() => {
                visit(Event::Call);
                visit(Event::SendRequest);
            }
            Step::Requested(_) => visit(Event::ReceiveRequest),
            Step::Answered => visit(Event::ReceiveResult),
            Step::None | Step::Ended => {}
        }
    }

    fn apply(&mut self, without: &Vec<Rule>, event: &Event) {
        match *event {
            Event::Tick => self.now += 1,
            Event::BeginView { is_old } => {
                self.view = Some(SourceView { began: self.now, is_old });
                self.load.called = self.now;
            }
            Event::Commit => self.remove = Remove::Committed(self.now),
            Event::Purge => self.purge(without),
            Event::SkipNode => self.finish_remove(),
            Event::DropRecord => self.floor = self.floor.max(std::mem::take(&mut self.record)),
            Event::ChangeState => {
                self.may_be_skipped = !self.may_be_skipped;
                self.note_change(!without.contains(&Rule::V2Changes));
            }
            Event::Restart => {
                self.record = 0;
                self.floor = 0;
                self.load.has_later_waiter = false;
                self.note_change(!without.contains(&Rule::V2Restart));
            }
            Event::Call => self.load.called = self.now,
            Event::SendRequest => self.send_request(without),
            Event::ReceiveRequest => {
                if let Step::Requested(allowed) = self.load.step {
                    self.receive_request(without, allowed);
                }
            }
            Event::ReceiveResult => {
                self.is_cached = self.load.is_current;
                self.has_served_old_value = self.load.has_later_waiter && self.has_old_view();
                self.load.step = Step::Ended;
            }
        }
    }

    fn violation(&self, _: &Vec<Rule>) -> Option<Violation> {
        let is_old_cached =
            self.is_cached && self.has_old_view() && matches!(self.remove, Remove::Succeeded(_));
        (is_old_cached || self.has_served_old_value).then_some(Violation::OldValue)
    }

    /// A view from before its load has filled the cache after the Remove.
    fn is_success(&self, _: &Vec<Rule>) -> bool {
        let is_earlier = self.view.is_some_and(|view| view.began < self.load.called);
        self.is_cached && is_earlier && matches!(self.remove, Remove::Succeeded(_))
    }
}
