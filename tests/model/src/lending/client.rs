//! The client in the model of near caches. Times are remaining ticks, and a value is the number of earlier Removes.

use crate::lending::rules::{Rule, applies};
use crate::lending::stream::{Loan, Message};

/// The longest lease of a client.
pub(super) const LEASE: u8 = 2;

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Client {
    lease: u8,
    pub(super) copy: Option<Loan>,
    /// The sequence of the last invalidation.
    pub(super) handled: u8,
    /// The age of the heartbeat that has no answer yet.
    pub(super) heartbeat: Option<u8>,
    /// True if a Get has found a removed value, and checks the lease next.
    pub(super) has_found_old: bool,
    pub(super) has_released: bool,
    /// The number of its requests to resume.
    pub(super) attempt: u8,
    pub(super) has_other_lease: bool,
}

impl Client {
    pub(super) fn with_lease(copy: Option<Loan>) -> Self {
        Client { lease: LEASE, copy, ..Client::default() }
    }

    pub(super) fn may_serve(&self, off: &[Rule]) -> bool {
        let has_stopped = self.has_released && applies(Rule::C7Release, off);
        !has_stopped && (self.lease > 0 || !applies(Rule::C1Lease, off))
    }

    pub(super) fn tick(&mut self) {
        self.lease = self.lease.saturating_sub(1);
        self.heartbeat = self.heartbeat.map(|age| LEASE.min(age + 1));
    }

    pub(super) fn handle(&mut self, message: Message, off: &[Rule]) {
        match message {
            Message::Invalidation(sequence) => {
                self.handled = self.handled.max(sequence);
                self.copy = self.copy.filter(|copy| copy.sequence >= sequence);
                self.has_found_old &= !applies(Rule::C1Lookup, off);
            }
            Message::Renewal(length) => {
                let age = self.heartbeat.take().unwrap_or(LEASE);
                let spent = if applies(Rule::C2Sending, off) { age } else { 0 };
                self.lease = self.lease.max(length.saturating_sub(spent));
            }
            Message::Answer(loan) => {
                if self.handled <= loan.sequence || !applies(Rule::C5Overtaken, off) {
                    self.copy = Some(loan);
                }
            }
        }
    }

    /// Starts the next attempt to resume, which comes with a heartbeat.
    pub(super) fn resume(&mut self, off: &[Rule]) {
        if applies(Rule::C11Suspend, off) {
            self.lease = 0;
        }
        self.attempt += 1;
        self.heartbeat = Some(0);
    }

    /// The model does not follow that lease any further.
    pub(super) fn accept_other_lease(&mut self, off: &[Rule]) {
        if applies(Rule::C12OtherLease, off) {
            self.copy = None;
            self.has_found_old = false;
        }
        self.lease = LEASE;
        self.has_other_lease = true;
    }
}
