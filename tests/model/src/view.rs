//! A view: its members, voters and owners, and the size of a majority.

use crate::world::{MAX_TICKS, bit, each};

/// A membership at one version. Sets of nodes are bits: node A is bit 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct View {
    /// Members that do not own keys or keep values yet.
    pub joining: u8,
    /// Members that own keys.
    pub active: u8,
    /// Members that do not own keys any more, but still serve their copies.
    pub draining: u8,
    /// The active members that renew leases.
    pub voters: u8,
    /// The key's owners, best first.
    pub owners: [u8; 2],
}

impl View {
    /// A view of active members only, all of them voters.
    pub const fn of(active: u8, owners: [u8; 2]) -> View {
        View { joining: 0, active, draining: 0, voters: active, owners }
    }

    /// All members, in any state.
    pub const fn members(&self) -> u8 {
        self.joining | self.active | self.draining
    }

    /// Members that may keep copies: the active and the draining ones.
    pub const fn caching_members(&self) -> u8 {
        self.active | self.draining
    }

    /// The number of renewals that a node needs to hold a lease.
    pub const fn majority(&self) -> u8 {
        self.voters.count_ones() as u8 / 2 + 1
    }

    /// Whether any node may serve copies under this view. While all members are joining none may, and there are no
    /// voters to ask for renewals or fences.
    pub const fn is_in_effect(&self) -> bool {
        self.caching_members() != 0
    }

    /// The number of fences that rules out a lease majority. Without voters it is 1, which is unreachable, so no node
    /// can be fenced.
    pub const fn blocking(&self) -> u8 {
        if self.voters == 0 { 1 } else { self.voters.count_ones() as u8 - self.majority() + 1 }
    }

    /// The ticks for which a majority of the renewals remains valid. `leases` holds the remaining ticks per voter.
    pub fn coverage(&self, leases: &[u8]) -> u8 {
        let lasting = |ticks: u8| each(self.voters).filter(|&voter| leases[voter] >= ticks).count();
        (1..=MAX_TICKS).rev().find(|&ticks| lasting(ticks) >= usize::from(self.majority())).unwrap_or(0)
    }

    /// The nodes that a Get at this node may ask: those of the first two owners that rank above the node itself.
    pub fn fetch_targets(&self, node: usize) -> u8 {
        if self.members() & bit(node) == 0 {
            return 0;
        }
        let mut targets = 0;
        for &owner in &self.owners {
            if usize::from(owner) == node {
                break;
            }
            targets |= bit(usize::from(owner));
        }
        targets
    }
}

#[cfg(test)]
mod tests {
    use super::View;

    #[test]
    fn blocking_is_the_fewest_fences_that_prevent_a_majority() {
        for (voters, majority, blocking) in [(0b1, 1, 1), (0b11, 2, 1), (0b111, 2, 2), (0b1111, 3, 2)] {
            let view = View::of(voters, [0, 0]);
            assert_eq!((view.majority(), view.blocking()), (majority, blocking), "of {voters:b}");
            assert!(view.voters.count_ones() as u8 - view.blocking() < view.majority());
        }
    }

    #[test]
    fn a_lease_lasts_as_long_as_a_majority_of_its_renewals() {
        let view = View::of(0b111, [0, 1]);
        assert_eq!(view.coverage(&[3, 0, 0, 3]), 0, "one of three is no majority");
        assert_eq!(view.coverage(&[3, 1, 0, 3]), 1);
        assert_eq!(view.coverage(&[3, 2, 2, 0]), 2);
    }

    #[test]
    fn a_get_asks_only_better_ranked_owners() {
        let view = View::of(0b111, [2, 0]);
        assert_eq!(view.fetch_targets(0), 0b100);
        assert_eq!(view.fetch_targets(1), 0b101);
        assert_eq!(view.fetch_targets(2), 0, "the owner asks no other node");
        assert_eq!(view.fetch_targets(3), 0, "a node that is not a member asks no other node");
    }
}
