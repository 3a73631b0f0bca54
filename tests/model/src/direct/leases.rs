//! One node restricts itself and lifts that again, while three voters allow another node direct writes (D4 to D6).
//!
//! There is no clock: any renewal may expire at any time. A change of other members or the settings, and a tracking
//! client, are all the event `Lift`.

use crate::key_value::explorer::{Machine, Outcome, Violation, search};
use crate::key_value::rules::rules;

rules! {
    D2Drop: "A node drops the keys of other replicas before it reports a restriction",
    D4AllRestricted: "A voter allows direct writes only if all its records are restricted",
    D4EveryMember: "It needs a record of every member",
    D4Current: "That must come from a heartbeat that is newer than what the voter has forgotten",
    D4Withhold: "It does not renew the lease of an unrestricted node meanwhile",
    D4Sequence: "It ignores a heartbeat that a later one has overtaken",
    D5Confirm: "A restriction ends only when a majority allows no direct writes",
    D6KeepRecord: "A voter keeps its record of a node for as long as that node's log",
}

const VOTERS: usize = 3;

/// The node's restriction changes this often: twice around.
const CHANGES: u8 = 6;

/// Searches all executions with some rules disabled.
#[must_use]
pub fn search_leases(without: &[Rule], limit: usize) -> Outcome {
    search::<System>(&without.to_vec(), limit)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Restriction {
    None,
    Active,
    Lifting,
}

/// The restriction after this many changes.
fn restriction(sequence: u8) -> Restriction {
    [Restriction::None, Restriction::Active, Restriction::Lifting][usize::from(sequence % 3)]
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Renewal {
    #[default]
    None,
    Valid,
    ConfirmsEnd,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Voter {
    /// The sequence in the node's latest heartbeat.
    record: Option<u8>,
    is_current: bool,
    /// It still has a restricted record of the node's previous process.
    knows_predecessor: bool,
    allows_direct: bool,
    renewal: Renewal,
    /// It has a log for the node, whose cursor the node has kept since it last served.
    is_witness: bool,
}

/// The node's entry of a key for which it is no replica.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Entry {
    #[default]
    None,
    Fresh,
    Removed,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct System {
    voters: [Voter; VOTERS],
    sequence: u8,
    serves: bool,
    is_outside: bool,
    entry: Entry,
    has_written: bool,
}

/// The numbers are those of voters, which are sorted after each event because they are interchangeable.
#[derive(Debug)]
enum Event {
    Heartbeat(usize),
    /// A heartbeat with this earlier sequence arrives.
    LateHeartbeat(usize, u8),
    RenewalExpires(usize),
    AllowDirect(usize),
    DirectExpires(usize),
    /// It grants nothing until all its renewals have expired (G4).
    VoterRestarts(usize),
    DiscardLog(usize),
    ForgetRecord(usize),
    NodeRestarts,
    /// The node leaves the membership or returns, and that has settled.
    MembershipChanges,
    Restrict,
    Lift,
    EndRestriction,
    Cache,
    DirectRemove,
}

impl System {
    fn has_majority(&self, counts: impl Fn(&Voter) -> bool) -> bool {
        self.voters.iter().filter(|voter| counts(voter)).count() * 2 > VOTERS
    }

    fn heartbeat(&mut self, without: &[Rule], at: usize) {
        let voter = &mut self.voters[at];
        voter.record = Some(self.sequence);
        voter.is_current = true;
        voter.knows_predecessor = false;
        voter.renewal = match (restriction(self.sequence), voter.allows_direct) {
            (Restriction::None, true) if !without.contains(&Rule::D4Withhold) => return,
            (Restriction::Lifting, false) => Renewal::ConfirmsEnd,
            _ => Renewal::Valid,
        };
        voter.is_witness |= self.serves;
    }

    fn end_restriction(&mut self) {
        self.sequence += 1;
        for voter in &mut self.voters {
            voter.renewal = voter.renewal.min(Renewal::Valid);
        }
    }

    fn may_allow_direct(&self, without: &[Rule], voter: Voter) -> bool {
        match voter.record {
            None => self.is_outside || voter.knows_predecessor || without.contains(&Rule::D4EveryMember),
            // The placement has changed.
            Some(_) if self.is_outside => false,
            Some(sequence) => {
                (restriction(sequence) == Restriction::Active || without.contains(&Rule::D4AllRestricted))
                    && (voter.is_current || without.contains(&Rule::D4Current))
            }
        }
    }

    /// Suspends or resumes the node (S1, S5).
    fn update_lease(&mut self) {
        let has_lease = self.has_majority(|voter| voter.renewal != Renewal::None);
        if has_lease && !self.serves {
            if !self.has_majority(|voter| voter.renewal != Renewal::None && voter.is_witness) {
                self.entry = Entry::None;
            }
            for voter in &mut self.voters {
                voter.is_witness |= voter.renewal != Renewal::None;
            }
        }
        self.serves = has_lease;
    }

    fn voter_events(&self, without: &[Rule], at: usize, visit: &mut impl FnMut(Event)) {
        let voter = self.voters[at];
        if !self.is_outside {
            visit(Event::Heartbeat(at));
        }
        visit(Event::RenewalExpires(at));
        visit(Event::DirectExpires(at));
        visit(Event::VoterRestarts(at));
        visit(Event::DiscardLog(at));
        for sequence in 0..self.sequence {
            if voter.record < Some(sequence) || without.contains(&Rule::D4Sequence) {
                visit(Event::LateHeartbeat(at, sequence));
            }
        }
        if self.may_allow_direct(without, voter) {
            visit(Event::AllowDirect(at));
        }
        if voter.renewal == Renewal::None && (!voter.is_witness || without.contains(&Rule::D6KeepRecord)) {
            visit(Event::ForgetRecord(at));
        }
    }
}

impl Machine for System {
    type Setup = Vec<Rule>;
    type Event = Event;

    fn start(_: &Vec<Rule>) -> Self {
        System::default()
    }

    fn events(&self, without: &Vec<Rule>, visit: &mut impl FnMut(Event)) {
        for at in 0..VOTERS {
            self.voter_events(without, at, visit);
        }
        visit(Event::NodeRestarts);
        visit(Event::MembershipChanges);
        if self.has_majority(|voter| voter.allows_direct) {
            visit(Event::DirectRemove);
        }
        if self.serves && restriction(self.sequence) == Restriction::None {
            visit(Event::Cache);
        }
        let is_confirmed = self.has_majority(|voter| voter.renewal == Renewal::ConfirmsEnd);
        match restriction(self.sequence) {
            Restriction::None if self.sequence < CHANGES => visit(Event::Restrict),
            Restriction::Active => visit(Event::Lift),
            Restriction::Lifting if is_confirmed || without.contains(&Rule::D5Confirm) => {
                visit(Event::EndRestriction);
            }
            Restriction::None | Restriction::Lifting => {}
        }
    }

    fn apply(&mut self, without: &Vec<Rule>, event: &Event) {
        match *event {
            Event::Heartbeat(at) => self.heartbeat(without, at),
            Event::LateHeartbeat(at, sequence) => self.voters[at].record = Some(sequence),
            Event::RenewalExpires(at) => self.voters[at].renewal = Renewal::None,
            Event::AllowDirect(at) => self.voters[at].allows_direct = true,
            Event::DirectExpires(at) => self.voters[at].allows_direct = false,
            Event::VoterRestarts(at) => self.voters[at] = Voter::default(),
            Event::DiscardLog(at) => self.voters[at].is_witness = false,
            Event::ForgetRecord(at) => {
                self.voters[at].record = None;
                self.voters[at].is_current = false;
            }
            Event::MembershipChanges => {
                self.is_outside = !self.is_outside;
                for voter in &mut self.voters {
                    *voter = Voter { record: voter.record, is_witness: voter.is_witness, ..Voter::default() };
                }
            }
            Event::NodeRestarts => {
                let voters = self.voters.map(|voter| Voter {
                    allows_direct: voter.allows_direct,
                    knows_predecessor: self.may_allow_direct(without, voter),
                    ..Voter::default()
                });
                *self = System { voters, is_outside: self.is_outside, ..System::default() };
            }
            Event::Restrict => {
                self.sequence += 1;
                if !without.contains(&Rule::D2Drop) {
                    self.entry = Entry::None;
                }
            }
            Event::Lift => self.sequence += 1,
            Event::EndRestriction => self.end_restriction(),
            Event::Cache => self.entry = Entry::Fresh,
            Event::DirectRemove => {
                self.has_written |= self.serves;
                if self.entry == Entry::Fresh {
                    self.entry = Entry::Removed;
                }
            }
        }
        self.update_lease();
        self.voters.sort();
    }

    fn violation(&self, _: &Vec<Rule>) -> Option<Violation> {
        (self.serves && self.entry == Entry::Removed).then_some(Violation::OldValue)
    }

    fn is_success(&self, _: &Vec<Rule>) -> bool {
        self.has_written && self.serves && self.entry == Entry::Fresh
    }
}
