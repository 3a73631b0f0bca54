//! Replication, hand-over and eviction of one key (O1, O2, O6, O7, L4, L5, E1 to E3).
//!
//! Layouts change in one step, as the rounds guarantee, and other nodes provide the majority. Clients set and delete
//! the key, and one increments it and never gets an answer. With evictions, a script also reads and increments it.

use crate::key_value::explorer::{Machine, Violation};
use crate::key_value::nodes::{Name, Nodes};
use crate::key_value::rules::{Rule, Rules};

/// A Set stores a number below this, and an increment adds it.
const INCREMENT: Value = 5;
const MISSING: Value = 0;

type Value = u8;

#[derive(Clone, Copy)]
pub(super) struct Bounds {
    pub(super) nodes: Nodes,
    /// The nodes of the first layout.
    pub(super) first: Nodes,
    pub(super) copies: usize,
    /// At most 3.
    pub(super) writes: u8,
    pub(super) has_increment: bool,
    pub(super) evictions: u8,
    pub(super) failures: u8,
    pub(super) migrations: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Layout {
    current: Nodes,
    failed: Nodes,
    target: Nodes,
}

impl Layout {
    fn replicas(self, copies: usize) -> Nodes {
        let alive = self.current.iter().take(copies).collect::<Nodes>() - self.failed;
        if alive.is_empty() { (self.current - self.failed).iter().take(1).collect() } else { alive }
    }

    fn newcomers(self, copies: usize) -> Nodes {
        self.target.iter().take(copies).collect::<Nodes>() - self.replicas(copies)
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Node {
    stored: Value,
    is_invalid: bool,
    /// True if a sweep has found the entry invalid, and is about to remove it.
    is_swept: bool,
    /// The primaries whose writes other recipients may lack.
    unsure_of: Nodes,
    has_doubt: bool,
}

impl Node {
    fn value(self) -> Value {
        if self.is_invalid { MISSING } else { self.stored }
    }

    fn store(&mut self, value: Value, rules: Rules) {
        self.stored = value;
        self.is_invalid = false;
        self.is_swept &= !rules.has(Rule::L5Stamp);
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Kind {
    Write,
    Increment,
    Eviction,
    /// Resolves this node's doubt.
    Rewrite(Name),
    Copy,
}

/// A record in the streams of the primary.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Record {
    kind: Kind,
    value: Value,
    /// The recipients that have not applied it under this layout.
    lacking: Nodes,
    /// The nodes that have, under any layout.
    received: Nodes,
}

/// The first attempt of the increment.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Call {
    primary: Name,
    /// The recipients, which the origin asks.
    backups: Nodes,
    /// False if all of them are only becoming replicas.
    has_backup: bool,
    /// The nodes whose inbox has it.
    received: Nodes,
    /// The nodes that know that its primary has failed.
    informed: Nodes,
    /// The nodes that have failed since it was sent.
    interrupted: Nodes,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Increment {
    NotSent,
    Unanswered(Call),
    Repeated,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Script {
    NotSent,
    /// It has read this value, and the primary holds other commands back.
    Deciding(Value),
    Ended,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Replicas {
    layout: Layout,
    nodes: [Node; 4],
    log: Vec<Record>,
    has_copied: bool,
    /// True if the layout that completes the migration is pending, but the primary has left its round.
    is_completion_pending: bool,
    /// A write of an earlier layout that is still on its way.
    stray: Option<(Name, Value)>,
    increment: Increment,
    script: Script,
    /// What clients have seen last.
    shown: Value,
    /// The values of the writes that may still take effect, as bits.
    possible: u16,
    violation: Option<Violation>,
    writes: u8,
    evictions: u8,
    failures: u8,
    migrations: u8,
}

#[derive(Debug)]
pub(super) enum Event {
    Set(Value),
    Delete,
    Increment,
    IncrementAgain,
    ScriptReads,
    ScriptWrites,
    Evict,
    EvictAtBackup(Name),
    Receive(Name),
    ReceiveFromEarlierLayout,
    Commit,
    /// A later batch tells the node that all recipients have the writes.
    LearnDelivery(Name),
    Rewrite(Name),
    Sweep(Name),
    Restart(Name),
    Exclude(Name),
    MigrateTo(Nodes),
    CopyEntry,
    CompleteMigration,
    InstallCompletionWithoutPrimary,
}

impl Machine for Replicas {
    type Setup = (Bounds, Rules);
    type Event = Event;

    fn start((bounds, _): &Self::Setup) -> Self {
        let layout = Layout { current: bounds.first, failed: Nodes::NONE, target: Nodes::NONE };
        let mut nodes = [Node::default(); 4];
        layout.replicas(bounds.copies).iter().for_each(|name| nodes[name].stored = 1);
        Replicas {
            layout,
            nodes,
            log: Vec::new(),
            has_copied: false,
            is_completion_pending: false,
            stray: None,
            increment: Increment::NotSent,
            script: Script::NotSent,
            shown: 1,
            possible: 0,
            violation: None,
            writes: 0,
            evictions: 0,
            failures: 0,
            migrations: 0,
        }
    }

    fn events(&self, (bounds, rules): &Self::Setup, visit: &mut impl FnMut(Event)) {
        let mut visit_if = |is_possible: bool, event| is_possible.then(|| visit(event));
        let is_deciding = matches!(self.script, Script::Deciding(_));
        let may_write = self.writes < bounds.writes && !is_deciding;
        visit_if(may_write, Event::Set(2 + self.writes));
        visit_if(may_write, Event::Delete);
        visit_if(may_write && bounds.evictions > 0 && self.script == Script::NotSent, Event::ScriptReads);
        visit_if(is_deciding, Event::ScriptWrites);
        let is_full = self.evictions < bounds.evictions && self.latest(bounds) != MISSING;
        visit_if(is_full && !(is_deciding && rules.has(Rule::E3Pinned)), Event::Evict);
        visit_if(bounds.has_increment && self.increment == Increment::NotSent, Event::Increment);
        visit_if(self.may_repeat(*rules), Event::IncrementAgain);
        let is_replicated = |it: &Record| it.lacking.is_empty() || !rules.has(Rule::O1Backups);
        visit_if(self.log.first().is_some_and(is_replicated), Event::Commit);
        visit_if(self.stray.is_some(), Event::ReceiveFromEarlierLayout);
        let alive = self.layout.current - self.layout.failed;
        let primary = self.primary(bounds);
        for name in bounds.nodes.iter() {
            let node = &self.nodes[name];
            visit_if(self.log.iter().any(|record| record.lacking.has(name)), Event::Receive(name));
            let is_delivered = self.log.iter().all(|record| !record.received.has(name));
            visit_if(node.unsure_of.has(primary) && is_delivered, Event::LearnDelivery(name));
            let has_asked = self.log.iter().any(|record| record.kind == Kind::Rewrite(name));
            visit_if(node.has_doubt && !has_asked && rules.has(Rule::O6Backup), Event::Rewrite(name));
            visit_if(is_full && name != primary && !rules.has(Rule::E2Backups), Event::EvictAtBackup(name));
            visit_if(node.is_swept, Event::Sweep(name));
            let is_used = (alive | self.layout.target).has(name);
            let may_fail = self.failures < bounds.failures && is_used && alive != Nodes::of(name);
            visit_if(may_fail, Event::Restart(name));
            visit_if(may_fail && bounds.has_increment, Event::Exclude(name));
        }
        // One node joins, returns or leaves, or the failed ones are dropped.
        for target in bounds.nodes.subsets().filter(|_| self.migrations < bounds.migrations) {
            let is_near = ((target - alive) | (alive - target)).len() <= 1 && target.len() >= 2;
            let is_change = target != self.layout.current || !self.layout.failed.is_empty();
            visit_if(is_near && is_change, Event::MigrateTo(target));
        }
        if !self.layout.target.is_empty() {
            visit_if(!self.has_copied, Event::CopyEntry);
            let is_copied = self.has_copied && self.log.iter().all(|record| record.kind != Kind::Copy);
            // Without E1, an eviction can be ordered after the primary has reported that its log is empty.
            let is_drained = self.log.iter().all(|record| {
                record.kind == Kind::Copy || (record.kind == Kind::Eviction && !rules.has(Rule::E1Open))
            });
            let is_done =
                (is_copied || !rules.has(Rule::L4Transfer)) && (is_drained || !rules.has(Rule::L4Drain));
            visit_if(is_done, Event::CompleteMigration);
            let may_fail = self.failures < bounds.failures && self.layout.target.len() >= 2;
            visit_if(is_done && may_fail, Event::InstallCompletionWithoutPrimary);
        }
    }

    fn apply(&mut self, setup @ (bounds, rules): &Self::Setup, event: &Event) {
        match *event {
            Event::Set(value) => self.write(setup, value),
            Event::Delete => self.write(setup, MISSING),
            Event::Increment => {
                let primary = self.primary(bounds);
                let none = Nodes::NONE;
                let newcomers = self.layout.newcomers(bounds.copies);
                let backups = self.recipients(setup) - newcomers.filter(|_| !rules.has(Rule::O7Newcomers));
                let has_backup = !(backups - newcomers).is_empty();
                let call =
                    Call { primary, backups, has_backup, received: none, informed: none, interrupted: none };
                self.increment = Increment::Unanswered(call);
                self.append(setup, Kind::Increment, self.latest(bounds) + INCREMENT);
            }
            Event::IncrementAgain => {
                self.increment = Increment::Repeated;
                self.append(setup, Kind::Write, self.latest(bounds) + INCREMENT);
            }
            Event::ScriptReads => {
                self.writes += 1;
                self.script = Script::Deciding(self.latest(bounds));
            }
            Event::ScriptWrites => self.end_script(setup),
            Event::Evict => self.evict(setup),
            Event::EvictAtBackup(name) => {
                self.evictions += 1;
                self.nodes[name].store(MISSING, *rules);
            }
            Event::Receive(name) => self.receive(setup, name),
            Event::ReceiveFromEarlierLayout => {
                if let Some((name, value)) = self.stray.take() {
                    self.nodes[name].store(value, *rules);
                }
            }
            Event::Commit => self.commit(setup),
            Event::LearnDelivery(name) => {
                let primary = self.primary(bounds);
                self.nodes[name].unsure_of.set(primary, false);
            }
            Event::Rewrite(name) => self.append(setup, Kind::Rewrite(name), self.latest(bounds)),
            Event::Sweep(name) => {
                let node = &mut self.nodes[name];
                node.stored = MISSING;
                node.is_invalid = false;
                node.is_swept = false;
            }
            Event::Restart(name) => self.fail(setup, name, true),
            Event::Exclude(name) => self.fail(setup, name, false),
            Event::MigrateTo(target) => {
                self.migrations += 1;
                self.advance(setup, Layout { target, ..self.layout }, Nodes::NONE);
            }
            Event::CopyEntry => {
                let value = self.nodes[self.primary(bounds)].value();
                let lacking = self.layout.newcomers(bounds.copies);
                if value != MISSING && !(self.has_pending_write() && rules.has(Rule::L4Pending)) {
                    self.log.push(Record { kind: Kind::Copy, value, lacking, received: Nodes::NONE });
                }
                self.has_copied = true;
            }
            Event::CompleteMigration => self.complete(setup),
            Event::InstallCompletionWithoutPrimary => self.is_completion_pending = true,
        }
        self.log.retain(|record| record.kind != Kind::Copy || !record.lacking.is_empty());
        // The read of a missing key waits for the pending writes.
        let value = self.nodes[self.primary(bounds)].value();
        if value != MISSING || !self.has_pending_write() {
            self.show(value);
        }
    }

    fn violation(&self, (bounds, rules): &Self::Setup) -> Option<Violation> {
        let has_doubt = self.nodes.iter().any(|node| node.has_doubt) && rules.has(Rule::O6Backup);
        let differs = |name: Name| self.nodes[name].value() != self.shown;
        let has_diverged =
            self.log.is_empty() && !has_doubt && self.layout.replicas(bounds.copies).iter().any(differs);
        self.violation.or(has_diverged.then_some(Violation::Diverged))
    }

    fn is_success(&self, (bounds, _): &Self::Setup) -> bool {
        let has_moved = self.migrations == bounds.migrations && self.layout.target.is_empty();
        let has_repeated = self.increment == Increment::Repeated || !bounds.has_increment;
        let has_evicted = self.evictions == bounds.evictions;
        has_moved && has_evicted && has_repeated && self.failures == bounds.failures && self.shown > 1
    }
}

impl Replicas {
    fn primary(&self, bounds: &Bounds) -> Name {
        self.layout.replicas(bounds.copies).iter().next().unwrap_or(Name::A)
    }

    fn recipients(&self, (bounds, rules): &(Bounds, Rules)) -> Nodes {
        let newcomers = self.layout.newcomers(bounds.copies).filter(|_| rules.has(Rule::L4Writes));
        (self.layout.replicas(bounds.copies) - Nodes::of(self.primary(bounds))) | newcomers
    }

    fn has_pending_write(&self) -> bool {
        self.log.iter().any(|record| record.kind != Kind::Copy)
    }

    /// The value after all pending writes.
    fn latest(&self, bounds: &Bounds) -> Value {
        let last = self.log.iter().rfind(|record| record.kind != Kind::Copy);
        last.map_or(self.nodes[self.primary(bounds)].value(), |record| record.value)
    }

    /// Checks that clients may see this value now.
    fn show(&mut self, value: Value) {
        if value >= 2 * INCREMENT {
            self.violation = Some(Violation::AppliedTwice);
        } else if value != self.shown {
            if self.possible & 1 << value == 0 {
                self.violation =
                    Some(if value == MISSING { Violation::LostWrite } else { Violation::OldValue });
            }
            self.possible &= !(1 << value);
        }
        self.shown = value;
    }

    fn write(&mut self, setup @ (bounds, rules): &(Bounds, Rules), value: Value) {
        self.writes += 1;
        if value == MISSING && self.shown == MISSING && self.log.is_empty() && !rules.has(Rule::O1Deletes) {
            self.possible = 0;
            return;
        }
        self.append(setup, Kind::Write, value);
        if !rules.has(Rule::O1Committed) {
            let primary = self.primary(bounds);
            self.nodes[primary].store(value, *rules);
        }
    }

    fn end_script(&mut self, setup @ (bounds, _): &(Bounds, Rules)) {
        let Script::Deciding(read) = std::mem::replace(&mut self.script, Script::Ended) else { return };
        if self.log.is_empty() && read != self.latest(bounds) {
            // Clients have seen the key missing, and will see a value that was computed from the evicted one.
            self.violation = Some(Violation::OldValue);
        }
        self.append(setup, Kind::Write, read + INCREMENT);
    }

    fn evict(&mut self, setup @ (bounds, rules): &(Bounds, Rules)) {
        self.evictions += 1;
        self.possible |= 1 << MISSING;
        if rules.has(Rule::E1Backups) {
            self.append(setup, Kind::Eviction, MISSING);
        }
        if !rules.has(Rule::E1Backups) || !rules.has(Rule::E1Committed) {
            let primary = self.primary(bounds);
            self.nodes[primary].store(MISSING, *rules);
            self.show(MISSING);
        }
    }

    fn append(&mut self, setup: &(Bounds, Rules), kind: Kind, value: Value) {
        if !matches!(kind, Kind::Rewrite(_)) {
            self.possible |= 1 << value;
        }
        self.log.push(Record { kind, value, lacking: self.recipients(setup), received: Nodes::NONE });
    }

    fn receive(&mut self, setup @ (bounds, rules): &(Bounds, Rules), name: Name) {
        let primary = self.primary(bounds);
        let is_shared = self.recipients(setup).len() > 1;
        let Some(record) = self.log.iter_mut().find(|record| record.lacking.has(name)) else { return };
        record.lacking.set(name, false);
        record.received.set(name, true);
        self.nodes[name].store(record.value, *rules);
        if is_shared && record.kind != Kind::Copy {
            self.nodes[name].unsure_of.set(primary, true);
        }
        if let (Kind::Increment, Increment::Unanswered(call)) = (record.kind, &mut self.increment) {
            call.received.set(name, true);
        }
    }

    fn commit(&mut self, (bounds, rules): &(Bounds, Rules)) {
        let Record { kind, value, .. } = self.log.remove(0);
        let primary = self.primary(bounds);
        if kind == Kind::Copy {
            return;
        }
        if rules.has(Rule::O1Committed) {
            self.nodes[primary].store(value, *rules);
            self.show(value);
        }
        match kind {
            Kind::Rewrite(name) => self.nodes[name].has_doubt = false,
            // Abandoned writes must not take effect after this one.
            _ => self.possible = self.log.iter().fold(0, |possible, record| possible | 1 << record.value),
        }
    }

    fn may_repeat(&self, rules: Rules) -> bool {
        let Increment::Unanswered(call) = self.increment else { return false };
        let objections = [
            (Rule::O7Failed, call.backups - call.informed),
            (Rule::O7Missed, call.backups & call.received),
            (Rule::O7Unbroken, call.interrupted),
        ];
        (call.has_backup || !rules.has(Rule::O7Backup))
            && !call.backups.is_empty()
            && objections.iter().all(|(rule, nodes)| nodes.is_empty() || !rules.has(*rule))
    }

    fn fail(&mut self, setup @ (bounds, _): &(Bounds, Rules), name: Name, loses_memory: bool) {
        let lost = Nodes::of(name);
        let is_primary = name == self.primary(bounds);
        self.failures += 1;
        if self.layout.replicas(bounds.copies) == lost {
            self.possible |= 1 << MISSING;
        }
        // Nothing shows any more that the pending layout was abandoned.
        if self.is_completion_pending && is_primary {
            self.log.clear();
            self.complete(setup);
        }
        let Layout { current, failed, target } = self.layout;
        self.advance(
            setup,
            Layout { current, failed: (failed | lost) & current, target: target - lost },
            lost,
        );
        if loses_memory {
            self.nodes[name] = Node::default();
            if let Increment::Unanswered(call) = &mut self.increment {
                (call.received, call.informed) = (call.received - lost, call.informed - lost);
            }
        }
    }

    fn complete(&mut self, setup: &(Bounds, Rules)) {
        let Layout { current, failed, target } = self.layout;
        let next = Layout { current: target, failed: Nodes::NONE, target: Nodes::NONE };
        self.advance(setup, next, current - failed - target);
    }

    /// Activates the next layout, which lacks the nodes that are `lost`.
    fn advance(&mut self, setup @ (bounds, rules): &(Bounds, Rules), next: Layout, lost: Nodes) {
        let former = self.primary(bounds);
        let is_completion = self.layout.target == next.current && next.target.is_empty();
        if !rules.has(Rule::O2Writes) {
            let in_flight = self.log.first().and_then(|it| Some((it.lacking.iter().next()?, it.value)));
            self.stray = self.stray.or(in_flight);
        }
        if let Script::Deciding(_) = self.script {
            self.script = Script::Ended;
        }
        self.layout = next;
        self.has_copied = false;
        self.is_completion_pending = false;
        let primary = self.primary(bounds);
        let replicas = next.replicas(bounds.copies);
        for name in bounds.nodes.iter() {
            let node = &mut self.nodes[name];
            let is_unsure = !(node.unsure_of & lost).is_empty();
            node.has_doubt |= is_unsure && (!is_completion || rules.has(Rule::O6Migration));
            node.has_doubt &= replicas.has(name);
            node.unsure_of = node.unsure_of - lost;
            if !replicas.has(name) && node.stored != MISSING && rules.has(Rule::L5Invalid) {
                node.is_invalid = true;
                node.is_swept = true;
            }
        }
        if let Increment::Unanswered(call) = &mut self.increment {
            call.interrupted = call.interrupted | (lost & call.backups);
            if lost.has(call.primary) {
                call.informed = call.backups;
            }
        }
        let recipients = self.recipients(setup).filter(|_| rules.has(Rule::O1Resend));
        self.log.retain(|record| primary == former && record.kind != Kind::Copy);
        self.log.iter_mut().for_each(|record| record.lacking = recipients);
        if std::mem::take(&mut self.nodes[primary].has_doubt) && self.log.is_empty() {
            self.append(setup, Kind::Rewrite(primary), self.nodes[primary].value());
            if rules.has(Rule::O6Primary) {
                self.nodes[primary].store(MISSING, *rules);
            }
        }
    }
}
