//! The restriction that this node reports for direct writes, and the renewals that have confirmed it (D4, D5).

use std::collections::HashMap;

use tokio::time::Instant;

use crate::direct::{Restriction, RestrictionReport};

/// A confirmation counts only for the report that its heartbeat carried, so each change discards them all.
#[derive(Debug, Default)]
pub(super) struct OwnRestriction {
    report: RestrictionReport,
    /// When each voter's confirmation expires.
    confirmations: HashMap<String, Instant>,
}

impl OwnRestriction {
    pub(super) fn report(&self) -> RestrictionReport {
        self.report
    }

    pub(super) fn confirmations(&self) -> &HashMap<String, Instant> {
        &self.confirmations
    }

    pub(super) fn set(&mut self, restriction: Restriction) {
        self.confirmations.clear();
        self.report = RestrictionReport { restriction, sequence: self.report.sequence + 1 };
    }

    /// Asks the voters to end the restriction, if it is active.
    pub(super) fn begin_lifting(&mut self) {
        if let Restriction::Active(placement) = self.report.restriction {
            self.set(Restriction::Lifting(placement));
        }
    }

    /// Records that a voter has confirmed `report`, unless that is outdated.
    pub(super) fn confirm(&mut self, voter: &str, report: RestrictionReport, expires: Instant) {
        if report == self.report {
            self.confirmations.insert(voter.to_owned(), expires);
        }
    }

    pub(super) fn revoke(&mut self, voter: &str) {
        self.confirmations.remove(voter);
    }

    pub(super) fn discard_confirmations(&mut self) {
        self.confirmations.clear();
    }
}
