//! Reservations (E4): a backup grants its memory to two primaries, which add and delete entries of one size.
//!
//! The group forbids eviction. With eviction, the deletes stand for the victims.

use std::collections::VecDeque;

use crate::key_value::explorer::{Machine, Violation};
use crate::key_value::rules::{Rule, Rules};

/// The number of entries that fit into the backup. It starts with one of each primary.
const LIMIT: u8 = 3;
const WRITES: u8 = 3;
const DELETES: u8 = 1;
const REQUESTS: u8 = 4;
const ROUNDS: u8 = 1;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum ToBackup {
    Request,
    Write,
    /// A write that was pending when the layout changed.
    Resent,
    Delete,
    Return(u8),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum ToPrimary {
    Grant,
    Full,
    Recall,
}

/// A write that waits for memory.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct WaitingWrite {
    /// True if a request was sent since it arrived.
    has_asked: bool,
    /// True if the backup was full at some time since.
    may_be_refused: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Primary {
    unspent: u8,
    is_asking: bool,
    write: Option<WaitingWrite>,
    outbox: VecDeque<ToBackup>,
    inbox: VecDeque<ToPrimary>,
}

/// What the backup knows of a primary.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Account {
    granted: u8,
    has_request: bool,
    is_recalled: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Reservations {
    primaries: [Primary; 2],
    accounts: [Account; 2],
    stored: u8,
    /// The writes that have arrived without a grant of their layout. Only they may exceed the limit.
    resent: u8,
    violation: Option<Violation>,
    has_refused: bool,
    writes: u8,
    deletes: u8,
    requests: u8,
    rounds: u8,
}

/// The number is that of a primary.
#[derive(Debug)]
pub(super) enum Event {
    WriteArrives(usize),
    OrderWrite(usize),
    OrderDelete(usize),
    Request(usize),
    BackupReceivesFrom(usize),
    Grant(usize),
    Recall(usize),
    ReportFull(usize),
    PrimaryReceives(usize),
    ChangeLayout,
}

impl Machine for Reservations {
    type Setup = Rules;
    type Event = Event;

    fn start(_: &Rules) -> Self {
        Reservations { stored: 2, ..Reservations::default() }
    }

    fn events(&self, rules: &Rules, visit: &mut impl FnMut(Event)) {
        let mut visit_if = |is_possible: bool, event| is_possible.then(|| visit(event));
        let granted: u8 = self.accounts.iter().map(|account| account.granted).sum();
        let has_room = self.stored + if rules.has(Rule::E4Granted) { granted } else { 0 } < LIMIT;
        let is_short = !has_room && self.accounts.iter().any(|account| account.has_request);
        for (at, (primary, account)) in self.primaries.iter().zip(self.accounts).enumerate() {
            visit_if(self.writes < WRITES && primary.write.is_none(), Event::WriteArrives(at));
            let is_reserved = primary.unspent > 0 || !rules.has(Rule::E4Reserve);
            visit_if(primary.write.is_some() && is_reserved, Event::OrderWrite(at));
            visit_if(self.deletes < DELETES, Event::OrderDelete(at));
            // A primary also asks ahead of its writes.
            visit_if(self.requests < REQUESTS && !primary.is_asking, Event::Request(at));
            visit_if(!primary.outbox.is_empty(), Event::BackupReceivesFrom(at));
            visit_if(account.has_request && has_room, Event::Grant(at));
            visit_if(is_short && account.granted > 0 && !account.is_recalled, Event::Recall(at));
            let is_full = !has_room && (granted == 0 || !rules.has(Rule::E4Recall));
            visit_if(account.has_request && is_full, Event::ReportFull(at));
            visit_if(!primary.inbox.is_empty(), Event::PrimaryReceives(at));
        }
        visit_if(self.rounds < ROUNDS, Event::ChangeLayout);
    }

    fn apply(&mut self, rules: &Rules, event: &Event) {
        match *event {
            Event::WriteArrives(at) => {
                self.writes += 1;
                self.primaries[at].write = Some(WaitingWrite::default());
            }
            Event::OrderWrite(at) => {
                let primary = &mut self.primaries[at];
                primary.write = None;
                primary.unspent = primary.unspent.saturating_sub(1);
                primary.outbox.push_back(ToBackup::Write);
            }
            Event::OrderDelete(at) => {
                self.deletes += 1;
                self.primaries[at].outbox.push_back(ToBackup::Delete);
            }
            Event::Request(at) => {
                self.requests += 1;
                let primary = &mut self.primaries[at];
                primary.is_asking = true;
                primary.outbox.push_back(ToBackup::Request);
                if let Some(write) = &mut primary.write {
                    write.has_asked = true;
                }
            }
            Event::BackupReceivesFrom(at) => self.receive_at_backup(at),
            Event::Grant(at) => {
                self.accounts[at].granted += 1;
                self.answer(at, ToPrimary::Grant);
            }
            Event::Recall(at) => {
                self.accounts[at].is_recalled = true;
                self.primaries[at].inbox.push_back(ToPrimary::Recall);
                if !rules.has(Rule::E4Returned) {
                    self.accounts[at].granted = 0;
                }
            }
            Event::ReportFull(at) => self.answer(at, ToPrimary::Full),
            Event::PrimaryReceives(at) => self.receive_at_primary(at, *rules),
            Event::ChangeLayout => self.change_layout(*rules),
        }
        for write in self.primaries.iter_mut().filter_map(|primary| primary.write.as_mut()) {
            write.may_be_refused |= self.stored >= LIMIT;
        }
    }

    fn violation(&self, _: &Rules) -> Option<Violation> {
        self.violation.or((self.stored > LIMIT + self.resent).then_some(Violation::OverLimit))
    }

    fn is_success(&self, _: &Rules) -> bool {
        let is_idle = self.primaries.iter().all(|primary| primary.outbox.is_empty());
        is_idle && self.has_refused && self.deletes == DELETES && self.stored == LIMIT
    }
}

impl Reservations {
    fn answer(&mut self, at: usize, answer: ToPrimary) {
        self.accounts[at].has_request = false;
        self.primaries[at].inbox.push_back(answer);
    }

    fn receive_at_backup(&mut self, from: usize) {
        let Some(message) = self.primaries[from].outbox.pop_front() else { return };
        let account = &mut self.accounts[from];
        match message {
            ToBackup::Request => account.has_request = true,
            ToBackup::Write => {
                self.stored += 1;
                account.granted = account.granted.saturating_sub(1);
            }
            ToBackup::Resent => {
                self.stored += 1;
                self.resent += 1;
            }
            ToBackup::Delete => self.stored -= 1,
            ToBackup::Return(unspent) => {
                account.granted = account.granted.saturating_sub(unspent);
                account.is_recalled = false;
            }
        }
    }

    fn receive_at_primary(&mut self, at: usize, rules: Rules) {
        let primary = &mut self.primaries[at];
        let Some(message) = primary.inbox.pop_front() else { return };
        match message {
            ToPrimary::Grant => {
                primary.is_asking = false;
                primary.unspent += 1;
            }
            ToPrimary::Recall => {
                primary.outbox.push_back(ToBackup::Return(std::mem::take(&mut primary.unspent)));
            }
            ToPrimary::Full => {
                primary.is_asking = false;
                if let Some(write) =
                    primary.write.take_if(|write| write.has_asked || !rules.has(Rule::E4Fresh))
                {
                    self.has_refused = true;
                    self.violation = (!write.may_be_refused).then_some(Violation::NeedlessRefusal);
                }
            }
        }
    }

    /// Only the pending writes and deletes outlast a layout.
    fn change_layout(&mut self, rules: Rules) {
        self.rounds += 1;
        self.accounts = Default::default();
        for primary in &mut self.primaries {
            let pending = primary.outbox.iter().filter_map(|message| match message {
                ToBackup::Write | ToBackup::Resent => Some(ToBackup::Resent),
                ToBackup::Delete => Some(ToBackup::Delete),
                ToBackup::Request | ToBackup::Return(_) => None,
            });
            let unspent = if rules.has(Rule::E4Layout) { 0 } else { primary.unspent };
            *primary =
                Primary { unspent, write: primary.write, outbox: pending.collect(), ..Primary::default() };
        }
    }
}
