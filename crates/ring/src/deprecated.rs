//! Deprecated aliases for names of earlier releases. `Fault` and `MAX_GRANTORS` are in the `snapshot` module.

use crate::previous::PreviousMembership;
use crate::snapshot::{Snapshot, SnapshotError};

#[deprecated(note = "renamed to `previous`")]
#[doc(hidden)]
pub mod prior {
    #[deprecated(note = "renamed to `previous::PreviousMembership`")]
    #[doc(hidden)]
    pub type Prior = crate::previous::PreviousMembership;

    #[deprecated(note = "renamed to `previous::MAX_PREVIOUS_MEMBERSHIPS`")]
    #[doc(hidden)]
    pub const MAX_PRIORS: usize = crate::previous::MAX_PREVIOUS_MEMBERSHIPS;
}

#[deprecated(note = "renamed to `PreviousMembership`")]
#[doc(hidden)]
pub type Prior = PreviousMembership;

impl PreviousMembership {
    #[deprecated(note = "renamed to `has_same_quorum`")]
    #[doc(hidden)]
    pub fn binds_like(&self, other: &PreviousMembership) -> bool {
        self.has_same_quorum(other)
    }
}

impl Snapshot {
    #[deprecated(note = "renamed to `with_previous`")]
    #[doc(hidden)]
    pub fn with_priors(self, previous: Vec<PreviousMembership>) -> Result<Self, Vec<SnapshotError>> {
        self.with_previous(previous)
    }

    #[deprecated(note = "renamed to `voters`")]
    #[doc(hidden)]
    pub fn grantors(&self) -> &[String] {
        self.voters()
    }

    #[deprecated(note = "renamed to `previous_memberships`")]
    #[doc(hidden)]
    pub fn priors(&self) -> &[PreviousMembership] {
        self.previous_memberships()
    }

    #[deprecated(note = "renamed to `as_previous`")]
    #[doc(hidden)]
    pub fn as_prior(&self) -> PreviousMembership {
        self.as_previous()
    }
}
