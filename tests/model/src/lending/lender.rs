//! The node's process in the model of near caches. A loan takes several steps, because it shares no lock with purges.

use crate::lending::client::LEASE;
use crate::lending::rules::{Rule, applies};
use crate::lending::stream::{Loan, Message, Stream};

/// An invalidation that is awaited, and the rest of the holder's lease at that time.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Wait {
    pub(super) sequence: u8,
    pub(super) ticks: u8,
}

impl Wait {
    pub(super) fn tick(&mut self) {
        *self = if self.ticks > 1 { Wait { ticks: self.ticks - 1, ..*self } } else { Wait::default() };
    }
}

/// The answer to a Get, on its way through the node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Answer {
    Found(u8),
    Numbered(Loan),
    /// Recorded, but not checked; the reverse without [`Rule::N1RecordFirst`].
    Halfway(Loan),
    Lent(Loan),
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Lender {
    pub(super) cached: Option<u8>,
    pub(super) answer: Option<Answer>,
    pub(super) holder_lease: u8,
    pub(super) predecessor_leases: u8,
    /// The last request to resume that has counted.
    pub(super) attempt: u8,
    /// True once the lease has ended for good, or if this process has never known it.
    pub(super) is_released: bool,
    /// The sequences of the last invalidation, and of the last one that the client has acknowledged.
    pub(super) sent: u8,
    pub(super) acknowledged: u8,
    /// The recall of the oldest loans, until their records are freed.
    pub(super) recall: Option<Wait>,
    /// The recall of a node that stops.
    pub(super) stop: Option<Wait>,
    pub(super) sequence: u8,
    /// The sequence of the last loan, while the client is recorded.
    pub(super) record: Option<u8>,
    pub(super) recalled_below: u8,
}

impl Lender {
    pub(super) fn tick(&mut self) {
        self.holder_lease = self.holder_lease.saturating_sub(1);
        self.predecessor_leases = self.predecessor_leases.saturating_sub(1);
        self.recall.iter_mut().chain(&mut self.stop).for_each(Wait::tick);
    }

    pub(super) fn is_over(&self, wait: Wait) -> bool {
        wait.ticks == 0 || self.acknowledged >= wait.sequence || self.holder_lease == 0
    }

    /// True while the stream's task is busy with a loan, and so handles no message.
    pub(super) fn is_lending(&self) -> bool {
        matches!(self.answer, Some(Answer::Numbered(_) | Answer::Halfway(_)))
    }

    pub(super) fn continue_loan(&mut self, stream: &mut Stream, off: &[Rule]) {
        let records_first = applies(Rule::N1RecordFirst, off);
        self.answer = self.answer.and_then(|answer| match answer {
            Answer::Found(value) => Some(Answer::Numbered(Loan { value, sequence: self.sequence })),
            Answer::Numbered(loan) if records_first => {
                self.record(loan, off).then_some(Answer::Halfway(loan))
            }
            Answer::Numbered(loan) => self.check(loan, off).then_some(Answer::Halfway(loan)),
            Answer::Halfway(loan) if records_first => self.check(loan, off).then_some(Answer::Lent(loan)),
            Answer::Halfway(loan) => self.record(loan, off).then_some(Answer::Lent(loan)),
            Answer::Lent(loan) => {
                stream.send(Message::Answer(loan));
                None
            }
        });
    }

    fn record(&mut self, loan: Loan, off: &[Rule]) -> bool {
        let lends = self.stop.is_none() || !applies(Rule::N7NoLoans, off);
        if lends {
            self.record = Some(loan.sequence);
        }
        lends
    }

    fn check(&self, loan: Loan, off: &[Rule]) -> bool {
        self.cached == Some(loan.value) || !applies(Rule::N1Cached, off)
    }

    /// Whether a purge finds the client as a holder.
    pub(super) fn find_holder(&mut self, off: &[Rule]) -> bool {
        let is_recorded = self.record.is_some();
        self.record.take_if(|_| !applies(Rule::N3Unacknowledged, off));
        is_recorded
    }

    pub(super) fn free_recalled(&mut self, off: &[Rule]) {
        self.recall = None;
        self.record.take_if(|loan| *loan < self.recalled_below || !applies(Rule::N3LentAgain, off));
    }

    /// Sends an invalidation with the current sequence. Nobody waits for it if the holder's lease has expired.
    pub(super) fn invalidate(&mut self, stream: &mut Stream, off: &[Rule]) -> Wait {
        if self.holder_lease > 0 || applies(Rule::N10Expired, off) {
            self.sent = self.sequence;
            stream.send(Message::Invalidation(self.sent));
        }
        match self.holder_lease {
            0 => Wait::default(),
            ticks => Wait { sequence: self.sequence, ticks },
        }
    }

    pub(super) fn recall_all(&mut self, stream: &mut Stream, off: &[Rule]) -> Wait {
        self.sequence += 1;
        self.invalidate(stream, off)
    }

    pub(super) fn acknowledge(&mut self, sequence: u8, off: &[Rule]) {
        self.acknowledged = sequence;
        self.record.take_if(|loan| *loan < sequence || !applies(Rule::N3Latest, off));
    }

    pub(super) fn renew(&mut self, own_lease: u8, stream: &mut Stream, off: &[Rule]) {
        let length = match self.stop {
            Some(_) => 0,
            None if applies(Rule::N5Nested, off) => LEASE.min(own_lease),
            None => LEASE,
        };
        self.holder_lease = self.holder_lease.max(length);
        stream.send(Message::Renewal(length));
        if stream.is_open && !applies(Rule::N6Order, off) {
            stream.messages.rotate_right(1);
        }
    }

    /// Moves the lease to the stream of this attempt. An answer for the old stream is lost.
    pub(super) fn resume(&mut self, attempt: u8, stream: &mut Stream, off: &[Rule]) {
        self.attempt = attempt;
        self.answer = None;
        if self.acknowledged < self.sent && applies(Rule::N11Replay, off) {
            stream.send(Message::Invalidation(self.sent));
        }
    }

    /// Forgets the holder.
    pub(super) fn release(&mut self, stream: &mut Stream) {
        let Lender { cached, predecessor_leases, stop, .. } = *self;
        *self = Lender { cached, predecessor_leases, stop, is_released: true, ..Lender::default() };
        stream.is_open = false;
    }
}
