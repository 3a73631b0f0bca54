//! Previous memberships that are still in effect because no newer one has settled.

use crate::member::Member;
use crate::version::Version;

/// The maximum number of previous memberships in a snapshot. Reaching it means that none has settled for a long time,
/// and the ring must not change again until one does.
pub const MAX_PREVIOUS_MEMBERSHIPS: usize = 16;

/// A previous membership that is still in effect.
///
/// Until a version has settled, a node may still act on an earlier one. A read lease therefore needs a majority of the
/// voters of *every* membership from the settled one on, and a Remove purges the members of all of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviousMembership {
    /// Its version. Of several successive versions with the same members and voters it is the first one.
    pub version: Version,
    /// The names of its voters.
    pub voters: Vec<String>,
    /// Its members, with the addresses that they had at that time.
    pub members: Vec<Member>,
}

impl PreviousMembership {
    /// The number of voters that form a majority; 0 without voters, in which case no leases are granted.
    #[must_use]
    pub fn majority(&self) -> usize {
        if self.voters.is_empty() { 0 } else { self.voters.len() / 2 + 1 }
    }

    /// The number of voters that must fence a node to deny it a majority (the size of a blocking set); 0 without
    /// voters.
    #[must_use]
    pub fn blocking(&self) -> usize {
        if self.voters.is_empty() { 0 } else { self.voters.len() - self.majority() + 1 }
    }

    /// True if `other` has the same voters, and members with the same names and states.
    #[must_use]
    pub fn has_same_quorum(&self, other: &PreviousMembership) -> bool {
        self.voters == other.voters && same_members(&self.members, &other.members)
    }
}

/// Compares names and states, but not addresses and processes. Both lists must have the same order.
fn same_members(one: &[Member], other: &[Member]) -> bool {
    one.len() == other.len()
        && one.iter().zip(other).all(|(one, other)| one.name == other.name && one.state == other.state)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_voters(voters: usize) -> PreviousMembership {
        let voters = (0..voters).map(|n| format!("n{n}")).collect();
        PreviousMembership { version: Version::new(1, 1), voters, members: Vec::new() }
    }

    #[test]
    fn a_majority_and_a_blocking_set_always_overlap() {
        let sizes: Vec<_> = (0..=7).map(|n| (with_voters(n).majority(), with_voters(n).blocking())).collect();
        assert_eq!(sizes, [(0, 0), (1, 1), (2, 1), (2, 2), (3, 2), (3, 3), (4, 3), (4, 4)]);
        assert!((1..=7).all(|n| with_voters(n).majority() + with_voters(n).blocking() == n + 1));
    }

    #[test]
    fn a_new_process_or_address_does_not_change_the_quorum() {
        let member = Member::active("a", "a:1");
        let moved = Member { boot: 7, address: "a:2".into(), ..member.clone() };
        let with = |member: Member| PreviousMembership { members: vec![member], ..with_voters(1) };
        assert!(with(member.clone()).has_same_quorum(&with(moved)));
        let draining = Member { state: crate::member::State::Draining, ..member.clone() };
        assert!(!with(member.clone()).has_same_quorum(&with(draining)));
        assert!(!with(member).has_same_quorum(&with_voters(1)));
    }
}
