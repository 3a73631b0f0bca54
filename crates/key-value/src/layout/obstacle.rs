//! What keeps a node from running a round.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// No node that answers holds a lease.
    NoLease,
    NoMajority,
    /// This passes by itself, because nodes fetch a newer membership from their peers.
    NewerMembership,
    /// The static member lists differ, and a participant does not answer.
    MixedMemberLists,
    /// The group would start empty, but the silent members may have entries or prove others current.
    SilentMembers,
}

impl Obstacle {
    /// Completes the sentence "The group is waiting for", for users.
    pub(crate) fn waiting_for(self) -> &'static str {
        match self {
            Obstacle::NoLease => "a read lease",
            Obstacle::NoMajority => "a majority of the nodes",
            Obstacle::NewerMembership => "a newer membership",
            Obstacle::MixedMemberLists => "all nodes, because their member lists differ",
            Obstacle::SilentMembers => "the nodes that do not answer",
        }
    }
}
