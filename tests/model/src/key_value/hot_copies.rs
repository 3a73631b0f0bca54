//! Hot copies (O1, O3, E1): a primary, and a node that borrows the key while it is written or evicted and the layout
//! changes.
//!
//! A value is the number of the write that stored it. A borrower that is also a backup behaves alike, because a
//! replicated write invalidates its copy.

use crate::key_value::explorer::{Machine, Violation};
use crate::key_value::rules::{Rule, Rules};

const WRITES: u8 = 3;
const BORROWS: u8 = 3;
const ROUNDS: u8 = 2;
/// The value of an evicted key.
const MISSING: u8 = u8::MAX;

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Agreement {
    active: u8,
    is_pending: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Pending {
    /// `None` if the directory is full, and only recalls the copy.
    value: Option<u8>,
    awaits_borrower: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Borrow {
    epoch: u8,
    /// The value, once the primary has lent it.
    lent: Option<u8>,
    is_overtaken: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Loan {
    primary: Agreement,
    committed: u8,
    log: Vec<Pending>,
    is_recorded: bool,
    borrower: Agreement,
    /// True from the expiry of the borrower's lease until its next round.
    is_fenced: bool,
    copy: Option<u8>,
    /// Requests and answers on their way.
    in_flight: Vec<Borrow>,
    writes: u8,
    borrows: u8,
}

#[derive(Debug)]
pub(super) enum Event {
    Write,
    Evict,
    Recall,
    Invalidate,
    Commit(usize),
    Borrow,
    Lend(usize),
    Keep(usize),
    InstallAtBoth,
    InstallAndFenceBorrower,
    ActivateAtPrimary,
    ActivateAtBorrower,
}

impl Machine for Loan {
    type Setup = Rules;
    type Event = Event;

    fn start(_: &Rules) -> Self {
        Loan::default()
    }

    fn events(&self, rules: &Rules, visit: &mut impl FnMut(Event)) {
        let mut visit_if = |is_possible: bool, event| is_possible.then(|| visit(event));
        let primary = self.primary;
        let borrower = self.borrower;
        visit_if(self.writes < WRITES && !primary.is_pending, Event::Write);
        let is_idle = self.log.is_empty() && self.committed != MISSING;
        visit_if(self.writes < WRITES && !primary.is_pending && is_idle, Event::Evict);
        visit_if(self.is_recorded && self.log.is_empty(), Event::Recall);
        let is_awaited = self.log.iter().any(|pending| pending.awaits_borrower);
        visit_if(is_awaited && primary.active == borrower.active, Event::Invalidate);
        for (at, pending) in self.log.iter().enumerate() {
            let is_acknowledged = !pending.awaits_borrower || !rules.has(Rule::O1Borrowers);
            visit_if(is_acknowledged && (at == 0 || !rules.has(Rule::O1Order)), Event::Commit(at));
        }
        visit_if(self.borrows < BORROWS, Event::Borrow);
        for (at, borrow) in self.in_flight.iter().enumerate() {
            let may_lend = self.log.is_empty() || !rules.has(Rule::O3Pending);
            let is_served = borrow.epoch == primary.active && !primary.is_pending;
            visit_if(
                borrow.lent.is_none() && is_served && may_lend && self.committed != MISSING,
                Event::Lend(at),
            );
            let is_current = !(borrow.is_overtaken && rules.has(Rule::O3Overtaken))
                && (borrow.epoch == borrower.active || !rules.has(Rule::O3InFlight));
            visit_if(borrow.lent.is_some() && is_current, Event::Keep(at));
        }
        let may_begin = primary.active < ROUNDS && !primary.is_pending && !borrower.is_pending;
        visit_if(may_begin, Event::InstallAtBoth);
        visit_if(may_begin, Event::InstallAndFenceBorrower);
        visit_if(primary.is_pending, Event::ActivateAtPrimary);
        visit_if(borrower.is_pending, Event::ActivateAtBorrower);
    }

    fn apply(&mut self, rules: &Rules, event: &Event) {
        match *event {
            Event::Write => {
                self.writes += 1;
                let awaits_borrower = std::mem::take(&mut self.is_recorded);
                self.log.push(Pending { value: Some(self.writes), awaits_borrower });
            }
            Event::Evict => {
                self.writes += 1;
                let awaits_borrower = rules.has(Rule::E1Borrowers) && std::mem::take(&mut self.is_recorded);
                self.log.push(Pending { value: Some(MISSING), awaits_borrower });
            }
            Event::Recall => {
                self.is_recorded = false;
                self.log.push(Pending { value: None, awaits_borrower: true });
            }
            Event::Invalidate => {
                self.copy = None;
                self.in_flight.iter_mut().for_each(|borrow| borrow.is_overtaken = true);
                self.log.iter_mut().for_each(|pending| pending.awaits_borrower = false);
            }
            Event::Commit(at) => self.committed = self.log.remove(at).value.unwrap_or(self.committed),
            Event::Borrow => {
                self.borrows += 1;
                self.in_flight.push(Borrow { epoch: self.borrower.active, lent: None, is_overtaken: false });
            }
            Event::Lend(at) => {
                self.in_flight[at].lent = Some(self.committed);
                self.is_recorded = rules.has(Rule::O3Record);
            }
            Event::Keep(at) => self.copy = self.in_flight.remove(at).lent,
            Event::InstallAtBoth => (self.primary.is_pending, self.borrower.is_pending) = (true, true),
            Event::InstallAndFenceBorrower => (self.primary.is_pending, self.is_fenced) = (true, true),
            Event::ActivateAtPrimary => {
                self.primary = Agreement { active: self.primary.active + 1, is_pending: false };
                self.is_recorded = false;
                self.log.iter_mut().for_each(|pending| pending.awaits_borrower = false);
            }
            Event::ActivateAtBorrower => {
                let active = self.primary.active + u8::from(self.primary.is_pending);
                self.borrower = Agreement { active, is_pending: false };
                self.is_fenced = false;
                self.copy.take_if(|_| rules.has(Rule::O3Layout));
            }
        }
    }

    fn violation(&self, _: &Rules) -> Option<Violation> {
        self.served().filter(|copy| *copy != self.committed).map(|_| Violation::OldValue)
    }

    fn is_success(&self, _: &Rules) -> bool {
        self.served() == Some(WRITES) && self.borrower.active == ROUNDS
    }
}

impl Loan {
    fn served(&self) -> Option<u8> {
        self.copy.filter(|_| !self.borrower.is_pending && !self.is_fenced)
    }
}
