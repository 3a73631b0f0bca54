//! One key at its owner, at another replica, at a node that is no replica, and in that node's client (D2, D3, D7, D8).
//!
//! The other replica acts as a failover node and as a zone replica. Windows are as short as they can be: they close
//! with the direct round. A grant lasts until the next tick.

use crate::key_value::explorer::{Machine, Outcome, Violation, search};
use crate::key_value::rules::rules;

rules! {
    D2Mark: "A replica marks a key before it answers for a grant",
    D2CopyEnds: "A copy ends with its grant",
    D2LoanEnds: "So does a loan of it",
    D2JoinEnds: "So does the sharing of its fetch",
    D2MarkStays: "A purge does not clear a mark",
    D3AllReplicas: "A direct write purges every replica",
    D3Window: "A replica keeps nothing from another one during the round",
    D3ForwardMark: "A zone replica passes a mark on during the round",
    D3StoreUnmarked: "A Set is broadcast if its key is marked when the value arrives",
    D7Restart: "A new process takes every key for marked",
    D8ReplicasFirst: "A broadcast without windows follows the direct round",
}

/// The writes of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writes {
    /// Two concurrent Removes, with failover and restarts.
    Removes,
    /// One Set, whose value every node must then return.
    Set,
}

/// Searches all executions with some rules disabled.
#[must_use]
pub fn search_copies(writes: Writes, without: &[Rule], limit: usize) -> Outcome {
    search::<System>(&Setup { writes, without: without.to_vec() }, limit)
}

struct Setup {
    writes: Writes,
    without: Vec<Rule>,
}

impl Setup {
    fn has(&self, rule: Rule) -> bool {
        !self.without.contains(&rule)
    }
}

const OWNER: usize = 0;
const OTHER: usize = 1;

/// Values count the changes of the source. That of the Set is higher than any.
const SET_VALUE: u8 = 9;

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Replica {
    value: Option<u8>,
    is_marked: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    /// On its way to a replica that loads a missing key.
    ToLoader(usize),
    ToZoneReplica,
    Forwarded {
        marks: bool,
        may_keep: bool,
    },
    BackToZoneReplica {
        value: u8,
        may_keep: bool,
    },
    Answered(u8),
}

/// The fetch of the node that is no replica.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Fetch {
    stage: Stage,
    has_grant: bool,
    is_joinable: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Write {
    purged: [bool; 2],
    has_seen_mark: bool,
    has_broadcast: bool,
    awaits_client: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct System {
    source: u8,
    /// No Get that starts now may return a lower value.
    oldest_allowed: u8,
    replicas: [Replica; 2],
    fetch: Option<Fetch>,
    copy: Option<u8>,
    loan: Option<u8>,
    /// By the value that they remove.
    writes: [Option<Write>; 2],
    has_skipped_node: bool,
}

#[derive(Debug)]
enum Event {
    Tick,
    Send(Stage),
    Deliver,
    /// A replica copies the other one's entry.
    Peek(usize),
    Restart(usize),
    Lend,
    ClientDrops,
    StartWrite,
    /// A write, and a replica.
    Purge(usize, usize),
    Broadcast(usize),
    Finish(usize),
}

impl System {
    fn is_in_window(&self, setup: &Setup, at: usize) -> bool {
        // A Set stores its value within the window, too.
        let is_open = |write: &Write| write.purged != [true; 2] || setup.writes == Writes::Set;
        self.writes.iter().flatten().any(|write| write.purged[at] && is_open(write))
    }

    fn read(&mut self, at: usize, marks: bool) -> u8 {
        self.replicas[at].is_marked |= marks;
        *self.replicas[at].value.get_or_insert(self.source)
    }

    fn deliver(&mut self, setup: &Setup, fetch: Fetch) {
        let marks = setup.has(Rule::D2Mark);
        let stage = match fetch.stage {
            Stage::ToLoader(at) => Stage::Answered(self.read(at, marks)),
            Stage::ToZoneReplica => {
                self.replicas[OTHER].is_marked |= marks;
                let in_window = self.is_in_window(setup, OTHER);
                let forwarded = Stage::Forwarded {
                    marks: in_window && setup.has(Rule::D3ForwardMark),
                    may_keep: !in_window || !setup.has(Rule::D3Window),
                };
                self.replicas[OTHER].value.map_or(forwarded, Stage::Answered)
            }
            Stage::Forwarded { marks, may_keep } => {
                Stage::BackToZoneReplica { value: self.read(OWNER, marks), may_keep }
            }
            Stage::BackToZoneReplica { value, may_keep } => {
                if may_keep {
                    self.replicas[OTHER].value = Some(value);
                }
                Stage::Answered(value)
            }
            Stage::Answered(value) => {
                if fetch.has_grant {
                    self.copy = Some(value);
                }
                return;
            }
        };
        self.fetch = Some(Fetch { stage, ..fetch });
    }

    /// Drops a replica's entry, and keeps its running fetch from being cached (K1).
    fn drop_entry(&mut self, at: usize) {
        self.replicas[at].value = None;
        if let Some(fetch) = self.fetch.as_mut().filter(|_| at == OTHER)
            && let Stage::Forwarded { may_keep, .. } | Stage::BackToZoneReplica { may_keep, .. } =
                &mut fetch.stage
        {
            *may_keep = false;
        }
    }

    fn drop_loan(&mut self) {
        self.loan = None;
        for write in self.writes.iter_mut().flatten() {
            write.awaits_client = false;
        }
    }

    fn tick(&mut self, setup: &Setup) {
        for replica in &mut self.replicas {
            replica.is_marked = false;
        }
        if let Some(fetch) = &mut self.fetch {
            fetch.has_grant = false;
            fetch.is_joinable &= !setup.has(Rule::D2JoinEnds);
        }
        if setup.has(Rule::D2CopyEnds) {
            self.copy = None;
        }
        if setup.has(Rule::D2LoanEnds) {
            self.drop_loan();
        }
    }

    fn purge(&mut self, setup: &Setup, index: usize, at: usize) {
        let Some(write) = &mut self.writes[index] else { return };
        write.purged[at] = true;
        if at == OWNER || setup.has(Rule::D3AllReplicas) {
            write.has_seen_mark |= self.replicas[at].is_marked;
            self.replicas[at].is_marked &= setup.has(Rule::D2MarkStays);
            self.drop_entry(at);
        }
    }

    fn broadcast(&mut self, index: usize) {
        let Some(write) = &mut self.writes[index] else { return };
        write.has_broadcast = true;
        write.awaits_client = self.loan.is_some();
        self.copy = None;
        self.fetch = self.fetch.map(|fetch| Fetch { has_grant: false, is_joinable: false, ..fetch });
    }

    fn finish(&mut self, setup: &Setup, index: usize) {
        let Some(write) = self.writes[index].take() else { return };
        self.has_skipped_node |= !write.has_broadcast;
        self.oldest_allowed = self.oldest_allowed.max(index as u8 + 1);
        // Any other Set starts over as a broadcast with windows, which the main model covers.
        let is_refused = self.replicas[OWNER].is_marked && setup.has(Rule::D3StoreUnmarked);
        if setup.writes == Writes::Set && !write.has_broadcast && !is_refused {
            self.replicas[OWNER].value = Some(SET_VALUE);
            self.oldest_allowed = SET_VALUE;
        }
    }
}

fn write_events(setup: &Setup, index: usize, write: Write, visit: &mut impl FnMut(Event)) {
    for at in [OWNER, OTHER].into_iter().filter(|at| !write.purged[*at]) {
        visit(Event::Purge(index, at));
    }
    let is_round_over = write.purged == [true; 2];
    if write.has_seen_mark && !write.has_broadcast {
        if is_round_over || !setup.has(Rule::D8ReplicasFirst) {
            visit(Event::Broadcast(index));
        }
    } else if is_round_over && !write.awaits_client {
        visit(Event::Finish(index));
    }
}

impl Machine for System {
    type Setup = Setup;
    type Event = Event;

    fn start(_: &Setup) -> Self {
        System::default()
    }

    fn events(&self, setup: &Setup, visit: &mut impl FnMut(Event)) {
        let has_failures = setup.writes == Writes::Removes;
        visit(Event::Tick);
        visit(Event::Deliver);
        visit(Event::ClientDrops);
        visit(Event::Send(Stage::ToLoader(OWNER)));
        visit(Event::Send(Stage::ToZoneReplica));
        if self.loan.is_none() {
            visit(Event::Lend);
        }
        if has_failures {
            visit(Event::Send(Stage::ToLoader(OTHER)));
            visit(Event::Restart(OWNER));
            visit(Event::Restart(OTHER));
        }
        for at in [OWNER, OTHER] {
            if self.replicas[at].value.is_none()
                && !(self.is_in_window(setup, at) && setup.has(Rule::D3Window))
            {
                visit(Event::Peek(at));
            }
        }
        if self.source <= u8::from(has_failures) {
            visit(Event::StartWrite);
        }
        for (index, write) in self.writes.iter().enumerate() {
            if let Some(write) = write {
                write_events(setup, index, *write, visit);
            }
        }
    }

    fn apply(&mut self, setup: &Setup, event: &Event) {
        match *event {
            Event::Tick => self.tick(setup),
            Event::Send(stage) => self.fetch = Some(Fetch { stage, has_grant: true, is_joinable: true }),
            Event::Deliver => {
                if let Some(fetch) = self.fetch.take() {
                    self.deliver(setup, fetch);
                }
            }
            Event::Peek(at) => self.replicas[at].value = self.replicas[1 - at].value,
            Event::Restart(at) => {
                self.drop_entry(at);
                self.replicas[at].is_marked = setup.has(Rule::D7Restart);
            }
            Event::Lend => self.loan = self.copy,
            Event::ClientDrops => self.drop_loan(),
            Event::StartWrite => {
                self.writes[usize::from(self.source)] = Some(Write::default());
                self.source += 1;
            }
            Event::Purge(index, at) => self.purge(setup, index, at),
            Event::Broadcast(index) => self.broadcast(index),
            Event::Finish(index) => self.finish(setup, index),
        }
    }

    fn violation(&self, _: &Setup) -> Option<Violation> {
        let shared = match self.fetch {
            Some(Fetch { stage: Stage::Answered(value), is_joinable: true, .. }) => Some(value),
            _ => None,
        };
        let served = [self.replicas[OWNER].value, self.replicas[OTHER].value, self.copy, self.loan, shared];
        served.into_iter().flatten().any(|value| value < self.oldest_allowed).then_some(Violation::OldValue)
    }

    fn is_success(&self, _: &Setup) -> bool {
        self.has_skipped_node && self.loan.is_some()
    }
}
