//! Who the voters were in recent versions. A suspended node needs this to know whose logs it must read.

use crate::version::Version;

/// The maximum number of voters of a snapshot.
pub const MAX_VOTERS: usize = 7;

/// The most sets of voters in a history. A node that has missed more changes drops its entries.
pub const MAX_VOTER_SETS: usize = 16;

/// The voters from one version until the next set's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterSet {
    /// The first version that is known to have them.
    pub since: Version,
    /// Their names.
    pub voters: Vec<String>,
}

/// The voters of every version from some version on, oldest first. It is empty if nothing is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterHistory(Vec<VoterSet>);

impl VoterHistory {
    /// A history of these sets; an empty one if they are too many, too large or out of order.
    #[must_use]
    pub fn new(sets: Vec<VoterSet>) -> Self {
        let is_valid = sets.len() <= MAX_VOTER_SETS
            && sets.iter().all(|set| set.voters.len() <= MAX_VOTERS)
            && sets.is_sorted_by(|one, next| one.since < next.since);
        if is_valid { VoterHistory(sets) } else { VoterHistory::default() }
    }

    /// Records the voters of the next version.
    pub fn push(&mut self, version: Version, voters: &[String]) {
        if self.0.last().is_some_and(|last| last.voters == voters) {
            return;
        }
        if self.0.len() == MAX_VOTER_SETS {
            self.0.remove(0);
        }
        self.0.push(VoterSet { since: version, voters: voters.to_vec() });
    }

    /// All sets.
    #[must_use]
    pub fn sets(&self) -> &[VoterSet] {
        &self.0
    }

    /// The sets of `version` and of all later ones; `None` if the history does not go back that far.
    #[must_use]
    pub fn since(&self, version: Version) -> Option<&[VoterSet]> {
        let first = self.0.iter().rposition(|set| set.since <= version)?;
        Some(&self.0[first..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_answers_only_for_the_versions_that_it_covers() {
        let mut history = VoterHistory::default();
        for (sequence, voter) in [(2, "a"), (3, "a"), (5, "b"), (7, "a")] {
            history.push(Version::new(1, sequence), &[voter.to_owned()]);
        }
        let count =
            |history: &VoterHistory, sequence| history.since(Version::new(1, sequence)).map(<[_]>::len);
        assert_eq!(
            [1, 2, 4, 5, 9].map(|sequence| count(&history, sequence)),
            [None, Some(3), Some(3), Some(2), Some(1)]
        );
        for sequence in 10..10 + MAX_VOTER_SETS as u64 {
            history.push(Version::new(1, sequence), &[sequence.to_string()]);
        }
        assert_eq!((count(&history, 9), count(&history, 10)), (None, Some(MAX_VOTER_SETS)));
        let reversed = history.sets().iter().rev().cloned().collect();
        assert_eq!(VoterHistory::new(reversed), VoterHistory::default());
    }
}
