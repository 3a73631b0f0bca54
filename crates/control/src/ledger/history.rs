//! Continues the history of the voters, by which a suspended node proves what it has missed (S5).

use groupcache_proto::cluster::Configuration;
use groupcache_ring::Version;
use groupcache_ring::voter_history::VoterHistory;

use crate::ledger::Ledger;

/// The history for a new version. `before` is its predecessor; `None` if versions in between may have been lost.
///
/// It starts anew when a group is deleted. A suspended node could miss that, and keep the group's entries for a new
/// group of the same name.
pub(super) fn next(
    before: Option<&Ledger>,
    configuration: &Configuration,
    version: Version,
    voters: &[String],
) -> VoterHistory {
    let mut history = VoterHistory::default();
    if let Some(before) = before
        && keeps_all_groups(&before.configuration, configuration)
    {
        history = before.snapshot.voter_history().clone();
        // A ledger of release 0.3 has no history, but it has its own voters.
        history.push(before.version(), before.snapshot.voters());
    }
    history.push(version, voters);
    history
}

fn keeps_all_groups(before: &Configuration, next: &Configuration) -> bool {
    before.groups.iter().all(|group| next.groups.iter().any(|kept| kept.name == group.name))
}

#[cfg(test)]
mod tests {
    use groupcache_proto::cluster::Group;
    use groupcache_ring::Member;

    use super::*;
    use crate::ledger::{self, ObservedVersions, WantedLedger, empty_configuration, voters};

    fn write(before: Option<&Ledger>, members: usize, groups: &[&str], known: ObservedVersions) -> Ledger {
        let groups = groups.iter().map(|name| Group { name: (*name).to_owned(), ..Group::default() });
        let wanted = WantedLedger {
            cluster_uid: "uid".into(),
            members: (0..members).map(|n| Member::active(format!("c-{n}"), format!("c-{n}:1"))).collect(),
            configuration: Some(Configuration { groups: groups.collect(), ..empty_configuration() }),
            settled: before.map(Ledger::version).unwrap_or_default(),
            signer: None,
            nodes: voters::Nodes::default(),
        };
        ledger::next(before, wanted, known).unwrap().unwrap()
    }

    /// The number of voters in each set since `old`, as a node reads them from `new`.
    fn voters_since(old: &Ledger, new: &Ledger) -> Option<Vec<usize>> {
        let read = Ledger::from_signed(&new.to_wire(), None, None).unwrap();
        let sets = read.snapshot.voter_history().since(old.version())?;
        Some(sets.iter().map(|set| set.voters.len()).collect())
    }

    #[test]
    fn the_history_continues_unless_versions_or_groups_are_lost() {
        let usual = ObservedVersions::default();
        let first = write(None, 3, &["a"], usual);
        let second = write(Some(&first), 2, &["a"], usual);
        let cases = [
            (&["a", "b"][..], usual, Some(vec![3, 1, 3])),
            (&["a"], ObservedVersions { claimed_epoch: 9, recovered: true, ..usual }, Some(vec![3, 1, 3])),
            (&["a"], ObservedVersions { status: Version::new(9, 1), ..usual }, None),
            (&["a"], ObservedVersions { reported: second.version().next(), ..usual }, None),
            (&["b"], usual, None),
        ];
        for (groups, known, expected) in cases {
            assert_eq!(voters_since(&first, &write(Some(&second), 3, groups, known)), expected, "{known:?}");
        }
    }

    #[test]
    fn the_history_starts_with_a_ledger_that_has_none() {
        let usual = ObservedVersions::default();
        let first = write(None, 3, &[], usual);
        let mut second = write(Some(&first), 2, &[], usual);
        second.snapshot = second.snapshot.with_voter_history(VoterHistory::default());
        let third = write(Some(&second), 3, &[], usual);
        assert_eq!((voters_since(&first, &third), voters_since(&second, &third)), (None, Some(vec![1, 3])));
    }
}
