//! A change of a group without a loader, as its coordinator sees it.

use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::peer::PurgeAck;
use groupcache_cluster::replica::{Basis, Change, Step};
use groupcache_cluster::rules;

use crate::legacy::changes;

/// A change, as its coordinator sees it.
#[derive(Clone, Debug)]
pub(in crate::legacy) struct Proposal {
    pub(in crate::legacy) number: u64,
    /// True if the number must not change any more: the members know it, or it belongs to a turn to fill a key in, or
    /// to a change of another node.
    pub(in crate::legacy) fixed: bool,
    /// See [`Change::as_of`].
    pub(in crate::legacy) as_of: u64,
    pub(in crate::legacy) step: Step,
    /// In an Owned group: true once the key's holders have the value.
    pub(in crate::legacy) is_stored: bool,
    /// See [`Change::basis`].
    pub(in crate::legacy) basis: Option<Basis>,
    /// The highest number in the answers of members.
    pub(in crate::legacy) highest: u64,
    /// Set if a member has refused it.
    pub(in crate::legacy) refusal: Option<Refusal>,
    /// True once a member has made it as the latest change of its keys.
    pub(in crate::legacy) is_made_somewhere: bool,
    /// See [`Change::prevails`].
    pub(in crate::legacy) prevails: bool,
}

/// Why a member has refused a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::legacy) enum Refusal {
    /// Because of another change. It may be made anew, with a higher number.
    Order,
    /// The member's release does not know atomic changes.
    Release,
}

impl Proposal {
    /// The change as it is sent in a round: the first one only announces it.
    pub(in crate::legacy) fn for_round(&self, round: u32) -> Change {
        let step = match round {
            1 => Step::Announce,
            _ if self.is_stored => Step::Stored,
            _ => self.step.clone(),
        };
        Change { number: self.number, as_of: self.as_of, step, basis: self.basis, prevails: self.prevails }
    }

    /// Notes the answer of a member. Returns false if the member has not made the change.
    pub(in crate::legacy) fn note_answer(&mut self, &PurgeAck { highest, is_latest, .. }: &PurgeAck) -> bool {
        self.is_made_somewhere |= is_latest;
        self.highest = self.highest.max(highest);
        if highest == 0 {
            self.refusal.get_or_insert(Refusal::Order);
        }
        highest > 0
    }

    /// Lets a change prevail that one member has made and another has refused (W9). Returns true if it is to be sent
    /// again.
    pub(in crate::legacy) fn insist(&mut self) -> bool {
        let is_contested = self.is_made_somewhere && self.refusal == Some(Refusal::Order);
        let insists = is_contested && self.basis.is_none() && !self.prevails;
        if insists {
            (self.prevails, self.refusal) = (true, None);
        }
        insists
    }

    /// Takes a number above all that the members know, if one of them knows a higher one. Returns true if the number
    /// has changed.
    pub(in crate::legacy) fn renumber(&mut self, random: u64) -> bool {
        let must = !self.fixed && rules::must_renumber(self.highest > self.number);
        if must {
            self.number = changes::number_above(self.highest, random);
        }
        must
    }
}

/// Why a change is not at every node.
pub(super) struct ChangeError {
    pub(super) error: RemoveError,
    /// True if a member has refused it, so that it may succeed with a higher number.
    pub(super) is_refused: bool,
}

impl From<RemoveError> for ChangeError {
    fn from(error: RemoveError) -> Self {
        ChangeError { error, is_refused: false }
    }
}
