//! The version of a snapshot, which orders the memberships of a cluster.

use std::fmt;

/// The version of a snapshot. Versions are ordered by epoch, then by sequence, and only within one cluster.
///
/// The version 0.0 is *provisional*: no membership was published yet. Every published version is higher.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// Every operator that takes over chooses an epoch above all that it knows.
    pub epoch: u64,
    /// Each change of the membership raises it by one.
    pub sequence: u64,
}

impl Version {
    /// The version before any membership was published.
    pub const PROVISIONAL: Version = Version { epoch: 0, sequence: 0 };

    /// Creates a version from an epoch and a sequence number.
    #[must_use]
    pub const fn new(epoch: u64, sequence: u64) -> Self {
        Version { epoch, sequence }
    }

    /// The version of the next change by the same writer.
    #[must_use]
    pub const fn next(self) -> Self {
        Version { epoch: self.epoch, sequence: self.sequence + 1 }
    }

    /// The first version of a new writer, if `self` is the newest version that it knows.
    #[must_use]
    pub const fn next_epoch(self) -> Self {
        Version { epoch: self.epoch + 1, sequence: 1 }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.sequence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_epoch_outranks_the_sequence() {
        assert!(Version::new(2, 1) > Version::new(1, 99));
        assert!(Version::new(2, 2) > Version::new(2, 1));
        assert!(Version::new(1, 1) > Version::PROVISIONAL);
    }

    #[test]
    fn a_new_writer_uses_a_higher_epoch() {
        let latest = Version::new(3, 1_000);
        assert!(latest.next_epoch() > latest.next());
    }
}
