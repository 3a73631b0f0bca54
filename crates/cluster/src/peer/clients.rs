//! What nodes tell each other about the leases and copies of their clients.

use std::fmt;

/// The random part of a resumable lease's id. Whoever knows it can end the lease.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseSecret(pub [u8; 16]);

impl fmt::Debug for LeaseSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LeaseSecret").finish_non_exhaustive()
    }
}

/// A client's request to move its lease to a new stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resume {
    /// Identifies the lease at its node.
    pub secret: LeaseSecret,
    /// Increases with each such request for the lease.
    pub attempt: u64,
}

/// Some keys of a purge, as one bit for each position. Positions wrap around after 256, the size of a batch of Removes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyPositions(pub [u64; 4]);

impl KeyPositions {
    /// No key.
    pub const NONE: Self = KeyPositions([0; 4]);
    /// Every key.
    pub const ALL: Self = KeyPositions([u64::MAX; 4]);

    /// Adds a position.
    pub fn insert(&mut self, position: usize) {
        self.0[position / 64 % 4] |= 1 << (position % 64);
    }

    /// True if it has the position.
    #[must_use]
    pub fn contains(self, position: usize) -> bool {
        self.0[position / 64 % 4] & (1 << (position % 64)) != 0
    }

    /// The positions in either.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        KeyPositions(std::array::from_fn(|word| self.0[word] | other.0[word]))
    }
}
