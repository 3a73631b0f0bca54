//! The client in the model of near caches. Times are remaining ticks, and a value is the number of earlier Removes.

use crate::lending::rules::{Rule, applies};

/// The longest lease of a client.
pub(super) const LEASE: u8 = 2;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Loan {
    pub(super) value: u8,
    pub(super) sequence: u8,
}

/// A message from the node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Message {
    Invalidation(u8),
    Renewal(u8),
    Answer(Loan),
}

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
}

impl Client {
    pub(super) fn with_lease() -> Self {
        Client { lease: LEASE, ..Client::default() }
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
            }
            Message::Renewal(length) => {
                if self.lease == 0 && applies(Rule::C6Expiry, off) {
                    self.copy = None;
                    self.has_found_old = false;
                }
                let age = self.heartbeat.take().filter(|_| applies(Rule::C2Sending, off)).unwrap_or(0);
                self.lease = self.lease.max(length.saturating_sub(age));
            }
            Message::Answer(loan) => {
                let is_overtaken = self.handled > loan.sequence && applies(Rule::C5Overtaken, off);
                if self.lease > 0 && !is_overtaken {
                    self.copy = Some(loan);
                }
            }
        }
    }
}
