//! A node with an old copy, in the model of suspension (S1, S4, S5).

use crate::suspension::rules::Rule;
use crate::suspension::setup::{Fault, Role, Setup, VOTERS, bit, in_effect, views};
use crate::suspension::voter::{Log, Page, Reply};

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Lease {
    /// It lasts as long as the renewals under the view in which the node last served.
    Held { view: u8 },
    /// It needs a majority of `witnesses` in each of `views`.
    Suspended { witnesses: u8, views: u8 },
    /// It can no longer prove what it has missed.
    Unprovable,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub(super) view: u8,
    pub(super) lease: Lease,
    /// The voters whose renewals have not expired.
    pub(super) renewals: u8,
    /// Those of them that count under the node's view.
    pub(super) counted: u8,
    pub(super) reply: Option<Reply>,
    /// What each voter has about this node.
    pub(super) logs: [Log; VOTERS],
    pub(super) has_copy: bool,
    /// A flight or Set whose result is old, and may be cached or joined.
    pub(super) has_flight: bool,
    /// A client's copy, which is served while the node holds a lease.
    pub(super) has_loan: bool,
    /// True from a purge until the end of its round.
    pub(super) in_window: bool,
    /// True if it has resumed after it had lost the old copy.
    pub(super) has_resumed: bool,
}

impl Node {
    pub(super) fn new(setup: &Setup) -> Self {
        let voters = setup.view(0).voters;
        Node {
            view: 0,
            lease: Lease::Held { view: 0 },
            renewals: voters,
            counted: voters,
            reply: None,
            logs: [Log { cursor: Some(0), ..Log::default() }; VOTERS],
            has_copy: true,
            has_flight: setup.allows(Fault::Flight),
            has_loan: setup.allows(Fault::Loan),
            in_window: false,
            has_resumed: false,
        }
    }

    /// True if its renewals are enough for a lease.
    pub(super) fn has_majority(&self, setup: &Setup, settled: u8) -> bool {
        setup.view(self.view).role == Role::Active
            && setup.has_majorities(in_effect(settled, self.view), self.counted)
    }

    pub(super) fn serves(&self, setup: &Setup, settled: u8) -> bool {
        matches!(self.lease, Lease::Held { .. }) && self.has_majority(setup, settled)
    }

    /// True if it has, or may still get, a valid renewal from one of these voters.
    pub(super) fn has_renewal_from(&self, voters: u8) -> bool {
        let is_on_its_way =
            self.reply.is_some_and(|reply| !reply.is_expired && voters & bit(reply.voter) != 0);
        self.renewals & voters != 0 || is_on_its_way
    }

    /// A purge from the coordinator, which waits for the client.
    pub(super) fn purge(&mut self, setup: &Setup) {
        self.has_copy &= !matches!(self.lease, Lease::Held { .. }) && !setup.has(Rule::S1Purges);
        self.has_flight = false;
        self.has_loan = false;
        self.in_window = true;
    }

    pub(super) fn adopt(&mut self, setup: &Setup, settled: u8, view: u8) {
        if setup.view(view).role != Role::Active {
            self.suspend(setup, settled);
        }
        if let Lease::Suspended { views: needed, .. } = &mut self.lease {
            let gap = (self.view + 1..=view).rev().find(|view| !setup.view(*view).has_history);
            *needed |= in_effect(settled, view);
            if setup.has(Rule::S5History) {
                *needed |= views(gap.unwrap_or(self.view), view);
            }
            if gap.is_some() && setup.has(Rule::S5Gap) {
                self.lease = Lease::Unprovable;
            }
        }
        self.view = view;
        self.counted = 0;
        if let Some(reply) = &mut self.reply {
            reply.is_of_own_view = false;
        }
    }

    pub(super) fn expire_renewal(&mut self, setup: &Setup, settled: u8, voter: usize) {
        self.renewals &= !bit(voter);
        self.counted &= !bit(voter);
        if let Lease::Held { view } = self.lease
            && !setup.has_majorities(in_effect(settled, view), self.renewals)
        {
            self.suspend(setup, settled);
        }
    }

    fn suspend(&mut self, setup: &Setup, settled: u8) {
        if !matches!(self.lease, Lease::Held { .. }) {
            return;
        }
        self.lease = Lease::Suspended { witnesses: setup.voters(), views: in_effect(settled, self.view) };
        self.counted = 0;
        self.has_flight &= !setup.has(Rule::S1Flights);
        self.has_loan &= !setup.has(Rule::S1Loans);
    }

    /// Handles the reply that is on its way. A node that holds its lease has missed nothing, and only moves its cursor.
    pub(super) fn receive(&mut self, setup: &Setup, settled: u8) {
        let Some(reply) = self.reply.take() else { return };
        let mut counts = !reply.is_expired && reply.is_of_own_view;
        let mut cursor = reply.end;
        match (&mut self.lease, reply.page) {
            (Lease::Suspended { witnesses, .. }, Page::NewLog) if setup.has(Rule::S5SameLog) => {
                *witnesses &= !bit(reply.voter);
            }
            (Lease::Suspended { .. }, Page::WithPurge) if setup.has(Rule::S4Apply) => self.has_copy = false,
            (Lease::Suspended { .. }, Page::Partial) => counts &= !setup.has(Rule::S4Pages),
            (_, Page::Partial) => cursor = cursor.map(|_| reply.latest),
            _ => {}
        }
        self.logs[reply.voter].cursor = cursor;
        if counts {
            self.renewals |= bit(reply.voter);
            self.counted |= bit(reply.voter);
        }
        if !self.has_majority(setup, settled) {
            return;
        }
        match self.lease {
            Lease::Held { .. } => self.lease = Lease::Held { view: self.view },
            Lease::Suspended { witnesses, views } => {
                if setup.has_majorities(views, self.counted & witnesses) || !setup.has(Rule::S5Proof) {
                    self.lease = Lease::Held { view: self.view };
                    self.has_resumed = !self.has_copy;
                }
            }
            Lease::Unprovable => {}
        }
    }

    /// Gives up on a proof, and uses its lease with an empty cache.
    pub(super) fn drop_entries(&mut self) {
        self.has_copy = false;
        self.lease = Lease::Held { view: self.view };
    }
}
