//! The switch from the previous protocol, and the return to it, with three replicas of one key.
//!
//! Of that protocol the model has only what the switch relies on: a write reaches each node or fences it, a fenced node
//! is out of sync until it has copied from one that is not, and a node remembers a write until it is complete. A value
//! is the number of the write that stored it.

use crate::key_value::explorer::{Machine, Violation};
use crate::key_value::nodes::{Name, Nodes};
use crate::key_value::rules::{Rule, Rules};

const ALL: Nodes = Nodes::first(3);
const WRITES: u8 = 2;

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Mode {
    #[default]
    Previous,
    /// Prepared for the switch. A paused node still applies the writes of others.
    Paused,
    /// Paused, with the first layout installed.
    Pending,
    Switched,
    /// Excluded from the layout, with the entries that it had.
    Excluded,
    Down,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Node {
    mode: Mode,
    /// `None` after the entries were dropped.
    value: Option<u8>,
    is_in_sync: bool,
    has_unfinished_write: bool,
}

/// A write of the previous protocol.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Write {
    coordinator: Name,
    lacking: Nodes,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Upgrade {
    nodes: [Node; 3],
    write: Option<Write>,
    prepared: Nodes,
    installed: Nodes,
    /// The replicas in an open round that continues the pending layout.
    heirs: Nodes,
    /// True if a replica has inherited an unfinished write, which the primary has not replicated yet.
    has_doubt: bool,
    has_failure: bool,
    has_old_release: bool,
    writes: u8,
    acknowledged: u8,
}

/// An event of the previous protocol.
#[derive(Clone, Copy, Debug)]
pub(super) enum PreviousEvent {
    BeginWrite(Name),
    Apply(Name),
    Fence(Name),
    EndWrite,
    /// The first node copies from the second.
    Resync(Name, Name),
}

#[derive(Debug)]
pub(super) enum Event {
    Previous(PreviousEvent),
    Prepare(Name),
    RoundTimesOut(Name),
    Install(Name),
    Activate(Name),
    /// The node has seen that another has left the round without installing the layout.
    DiscardLayout(Name),
    /// Another round continues the pending layout, after the node that lacks it has failed.
    PrepareToContinue,
    ContinueLayout,
    Rewrite,
    Write,
    Crash(Name),
    Exclude(Name),
    StartOldRelease(Name),
    RollBack(Name),
}

impl Machine for Upgrade {
    type Setup = Rules;
    type Event = Event;

    fn start(_: &Rules) -> Self {
        Upgrade {
            nodes: [Node { value: Some(0), is_in_sync: true, ..Node::default() }; 3],
            ..Upgrade::default()
        }
    }

    fn events(&self, rules: &Rules, visit: &mut impl FnMut(Event)) {
        self.previous_events(*rules, &mut |event| visit(Event::Previous(event)));
        let mut visit_if = |is_possible: bool, event| is_possible.then(|| visit(event));
        let old = self.old();
        let pending = self.in_mode(Mode::Pending);
        let in_sync = old.filter(|name| self.nodes[name].is_in_sync);
        let is_void = !(self.prepared - self.installed - self.in_mode(Mode::Paused)).is_empty();
        for name in ALL.iter() {
            let mode = self.nodes[name].mode;
            let is_calling = self.write.is_some_and(|write| write.coordinator == name);
            let must_wait = is_calling && rules.has(Rule::UpgradePause);
            let may_pause = !must_wait && !self.has_old_release;
            visit_if(may_pause && (in_sync - self.prepared).has(name), Event::Prepare(name));
            let is_prepared = mode == Mode::Paused && !self.installed.has(name);
            visit_if(is_prepared, Event::RoundTimesOut(name));
            let is_heir = self.heirs.has(name) && rules.has(Rule::UpgradeDiscard);
            visit_if(mode == Mode::Pending && is_void && !is_heir, Event::DiscardLayout(name));
            let is_ready = in_sync.has(name) || !rules.has(Rule::UpgradeReady);
            visit_if(is_prepared && self.prepared == ALL && is_ready, Event::Install(name));
            visit_if(mode == Mode::Pending && self.installed == ALL, Event::Activate(name));
            visit_if(!self.has_failure, Event::Crash(name));
            visit_if(!self.has_failure && self.in_mode(Mode::Switched) == ALL, Event::Exclude(name));
            visit_if(!self.has_old_release, Event::StartOldRelease(name));
            let has_layout = matches!(mode, Mode::Pending | Mode::Switched | Mode::Excluded);
            visit_if(self.has_old_release && has_layout, Event::RollBack(name));
        }
        let has_lost_node =
            pending.len() == 2 && self.installed == pending && self.in_mode(Mode::Down) == ALL - pending;
        visit_if(has_lost_node && self.heirs.is_empty() && !self.has_old_release, Event::PrepareToContinue);
        visit_if(!self.heirs.is_empty(), Event::ContinueLayout);
        visit_if(self.is_layout_active() && self.has_doubt, Event::Rewrite);
        visit_if(self.is_layout_active() && self.writes < WRITES, Event::Write);
    }

    fn apply(&mut self, rules: &Rules, event: &Event) {
        match *event {
            Event::Previous(event) => self.apply_previous(event),
            Event::Prepare(name) => {
                self.nodes[name].mode = Mode::Paused;
                self.prepared.set(name, true);
            }
            Event::RoundTimesOut(name) => self.nodes[name].mode = Mode::Previous,
            Event::Install(name) => {
                self.nodes[name].mode = Mode::Pending;
                self.installed.set(name, true);
            }
            Event::Activate(name) => self.activate(name, *rules),
            Event::DiscardLayout(name) => {
                self.nodes[name].mode = if self.heirs.has(name) { Mode::Paused } else { Mode::Previous };
            }
            Event::PrepareToContinue => self.prepare_to_continue(*rules),
            Event::ContinueLayout => {
                std::mem::take(&mut self.heirs).iter().for_each(|name| self.activate(name, *rules));
            }
            Event::Rewrite => self.replicate(self.primary().and_then(|name| self.nodes[name].value)),
            Event::Write => {
                self.writes += 1;
                self.acknowledged = self.writes;
                self.replicate(Some(self.writes));
            }
            Event::Crash(name) => {
                (self.nodes[name], self.has_failure) = (Node { mode: Mode::Down, ..Node::default() }, true);
            }
            Event::Exclude(name) => (self.nodes[name].mode, self.has_failure) = (Mode::Excluded, true),
            Event::StartOldRelease(name) => {
                (self.nodes[name], self.has_old_release, self.has_failure) = (Node::default(), true, true);
                self.write.take_if(|write| write.coordinator == name);
                self.heirs = Nodes::NONE;
            }
            Event::RollBack(name) => {
                let value = self.nodes[name].value.filter(|_| !rules.has(Rule::UpgradeRollback));
                self.nodes[name] = Node { value, is_in_sync: true, ..Node::default() };
            }
        }
    }

    fn violation(&self, _: &Rules) -> Option<Violation> {
        let value = |name: Name| self.nodes[name].value;
        let old_readers = self.in_mode(Mode::Previous).filter(|name| self.nodes[name].is_in_sync);
        let mut served = old_readers.iter().chain(self.primary()).filter_map(value);
        if served.any(|value| value < self.acknowledged) {
            return Some(Violation::OldValue);
        }
        let primary = self.primary().filter(|_| self.is_layout_active() && !self.has_doubt)?;
        if value(primary).is_none() {
            return Some(Violation::LostWrite);
        }
        self.in_mode(Mode::Switched)
            .iter()
            .any(|name| value(name) != value(primary))
            .then_some(Violation::Diverged)
    }

    fn is_success(&self, _: &Rules) -> bool {
        self.in_mode(Mode::Switched) == ALL && self.acknowledged == WRITES
    }
}

impl Upgrade {
    fn in_mode(&self, mode: Mode) -> Nodes {
        ALL.filter(|name| self.nodes[name].mode == mode)
    }

    /// The nodes that run the previous protocol.
    fn old(&self) -> Nodes {
        self.in_mode(Mode::Previous) | self.in_mode(Mode::Paused) | self.in_mode(Mode::Pending)
    }

    fn primary(&self) -> Option<Name> {
        let switched = self.in_mode(Mode::Switched);
        // A fenced node needs another round (L2), and there is none while a member has an old release.
        let serving = switched.filter(|name| self.nodes[name].is_in_sync || !self.has_old_release);
        (switched | self.in_mode(Mode::Pending)).iter().next().filter(|name| serving.has(*name))
    }

    /// True if writes of the current protocol can commit.
    fn is_layout_active(&self) -> bool {
        self.old().is_empty() && self.primary().is_some()
    }

    fn previous_events(&self, rules: Rules, visit: &mut impl FnMut(PreviousEvent)) {
        let mut visit_if = |is_possible: bool, event| is_possible.then(|| visit(event));
        let in_sync = self.old().filter(|name| self.nodes[name].is_in_sync);
        let Some(write) = self.write else {
            for name in in_sync.iter() {
                let is_open = self.nodes[name].mode == Mode::Previous || !rules.has(Rule::UpgradePause);
                visit_if(self.writes < WRITES && is_open, PreviousEvent::BeginWrite(name));
                for other in (self.old() - in_sync).iter() {
                    visit_if(true, PreviousEvent::Resync(other, name));
                }
            }
            return;
        };
        if self.old().has(write.coordinator) {
            for name in write.lacking.iter() {
                visit_if(self.old().has(name), PreviousEvent::Apply(name));
                let has_majority = (in_sync - Nodes::of(name)).len() >= 2;
                visit_if(name != write.coordinator && has_majority, PreviousEvent::Fence(name));
            }
            visit_if(write.lacking.is_empty(), PreviousEvent::EndWrite);
        }
    }

    fn apply_previous(&mut self, event: PreviousEvent) {
        match event {
            PreviousEvent::BeginWrite(coordinator) => {
                self.writes += 1;
                self.write = Some(Write { coordinator, lacking: ALL - self.in_mode(Mode::Down) });
            }
            PreviousEvent::Apply(name) => {
                let node = &mut self.nodes[name];
                (node.value, node.has_unfinished_write) = (Some(self.writes), true);
                self.write.iter_mut().for_each(|write| write.lacking.set(name, false));
            }
            PreviousEvent::Fence(name) => {
                self.nodes[name].is_in_sync = false;
                self.write.iter_mut().for_each(|write| write.lacking.set(name, false));
            }
            PreviousEvent::EndWrite => {
                (self.write, self.acknowledged) = (None, self.writes);
                self.nodes.iter_mut().for_each(|node| node.has_unfinished_write = false);
            }
            PreviousEvent::Resync(name, source) => {
                self.nodes[name] = Node { mode: self.nodes[name].mode, ..self.nodes[source] };
            }
        }
    }

    fn prepare_to_continue(&mut self, rules: Rules) {
        let pending = self.in_mode(Mode::Pending);
        self.heirs = pending.filter(|name| self.nodes[name].is_in_sync || !rules.has(Rule::UpgradeIntact));
        (pending - self.heirs).iter().for_each(|name| self.nodes[name].mode = Mode::Excluded);
    }

    fn activate(&mut self, name: Name, rules: Rules) {
        // Only the first layout inherits the entries.
        if self.nodes[name].mode != Mode::Pending {
            self.nodes[name].value = None;
        }
        self.nodes[name].mode = Mode::Switched;
        self.has_doubt |= self.nodes[name].has_unfinished_write && rules.has(Rule::UpgradeDoubts);
    }

    fn replicate(&mut self, value: Option<u8>) {
        self.has_doubt = false;
        self.in_mode(Mode::Switched).iter().for_each(|name| self.nodes[name].value = value);
    }
}
