//! A complete membership at one version, validated on creation.

use std::collections::HashMap;

use thiserror::Error;

use crate::member::{MAX_NAME_BYTES, Member, State};
use crate::previous::{MAX_PREVIOUS_MEMBERSHIPS, PreviousMembership};
use crate::version::Version;
pub use crate::voter_history::MAX_VOTERS;
use crate::voter_history::VoterHistory;

/// The maximum number of members of a cluster, so that a full snapshot can be sent to every node.
pub const MAX_MEMBERS: usize = 1024;

/// A validation error in a membership.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SnapshotError {
    /// The cluster uid is missing.
    #[error("the cluster uid is empty")]
    NoClusterUid,
    /// The version is the provisional one, which is never published.
    #[error("the version is {0}; a published version has an epoch and a sequence of at least 1")]
    Unpublished(Version),
    /// The settled version is newer than the snapshot itself.
    #[error("the settled version {settled} is newer than the snapshot's own version {version}")]
    SettledAhead {
        /// The settled version.
        settled: Version,
        /// The snapshot's version.
        version: Version,
    },
    /// More members than a cluster may have.
    #[error("{0} members; at most {MAX_MEMBERS} are allowed")]
    TooManyMembers(usize),
    /// A name that a pod cannot have.
    #[error("member {index} has the invalid name {name:?}: use 1 to {MAX_NAME_BYTES} of [a-z0-9.-]")]
    BadName {
        /// The member's index in the list.
        index: usize,
        /// The name.
        name: String,
    },
    /// An address without host or port.
    #[error("member {name} has the invalid address {address:?}: use host:port")]
    BadAddress {
        /// The member.
        name: String,
        /// Its address.
        address: String,
    },
    /// A name that occurs twice.
    #[error("the member name {0} is used twice; each member needs a name of its own")]
    DuplicateName(String),
    /// An address that occurs twice.
    #[error("the members {first} and {second} have the same address {address}")]
    DuplicateAddress {
        /// The address.
        address: String,
        /// The first member with this address.
        first: String,
        /// The second member with this address.
        second: String,
    },
    /// More voters than allowed.
    #[error("{0} voters; at most {MAX_VOTERS} are allowed")]
    TooManyVoters(usize),
    /// A voter that is not an Active member.
    #[error("the voter {0} is not an Active member")]
    BadVoter(String),
    /// A voter that occurs twice.
    #[error("the voter {0} is listed twice, and would count twice in a majority")]
    DuplicateVoter(String),
    /// More previous memberships than a snapshot may list.
    #[error("{0} previous memberships; at most {MAX_PREVIOUS_MEMBERSHIPS} are allowed")]
    TooManyPreviousMemberships(usize),
    /// A previous membership that is out of order, or not between the settled version and this one.
    #[error("the previous membership {0} is not in order between the settled version and this one")]
    BadPreviousMembership(Version),
}

/// All members of a cluster at one version. Always valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    cluster_uid: String,
    version: Version,
    settled: Version,
    voters: Vec<String>,
    members: Vec<Member>,
    previous_memberships: Vec<PreviousMembership>,
    voter_history: VoterHistory,
}

impl Snapshot {
    /// Validates a membership and creates a snapshot of it.
    ///
    /// # Errors
    /// All violations, not only the first.
    pub fn new(
        cluster_uid: impl Into<String>,
        version: Version,
        settled: Version,
        voters: Vec<String>,
        members: Vec<Member>,
    ) -> Result<Self, Vec<SnapshotError>> {
        let cluster_uid = cluster_uid.into();
        let snapshot = Snapshot {
            cluster_uid,
            version,
            settled,
            voters,
            members,
            previous_memberships: Vec::new(),
            voter_history: VoterHistory::default(),
        };
        let mut errors = Vec::new();
        snapshot.check_header(&mut errors);
        snapshot.check_members(&mut errors);
        snapshot.check_voters(&mut errors);
        if errors.is_empty() { Ok(snapshot) } else { Err(errors) }
    }

    /// Adds the previous memberships that are still in effect, from the settled one on, oldest first. A membership may
    /// be omitted if it adds no constraint beyond its successor.
    ///
    /// # Errors
    /// All violations in the previous memberships.
    pub fn with_previous(
        self,
        previous_memberships: Vec<PreviousMembership>,
    ) -> Result<Self, Vec<SnapshotError>> {
        let mut errors = Vec::new();
        if previous_memberships.len() > MAX_PREVIOUS_MEMBERSHIPS {
            errors.push(SnapshotError::TooManyPreviousMemberships(previous_memberships.len()));
        }
        let mut last_version = None;
        for previous in &previous_memberships {
            let in_order = last_version.is_none_or(|last| last < previous.version);
            if !in_order || previous.version < self.settled || previous.version >= self.version {
                errors.push(SnapshotError::BadPreviousMembership(previous.version));
            }
            check_voters(&previous.voters, &mut errors);
            if previous.members.len() > MAX_MEMBERS {
                errors.push(SnapshotError::TooManyMembers(previous.members.len()));
            }
            last_version = Some(previous.version);
        }
        if errors.is_empty() { Ok(Snapshot { previous_memberships, ..self }) } else { Err(errors) }
    }

    /// Adds the voters of earlier versions and of this one.
    #[must_use]
    pub fn with_voter_history(self, voter_history: VoterHistory) -> Self {
        Snapshot { voter_history, ..self }
    }

    fn check_header(&self, errors: &mut Vec<SnapshotError>) {
        if self.cluster_uid.is_empty() {
            errors.push(SnapshotError::NoClusterUid);
        }
        if self.version.epoch == 0 || self.version.sequence == 0 {
            errors.push(SnapshotError::Unpublished(self.version));
        }
        if self.settled > self.version {
            errors.push(SnapshotError::SettledAhead { settled: self.settled, version: self.version });
        }
    }

    fn check_members(&self, errors: &mut Vec<SnapshotError>) {
        if self.members.len() > MAX_MEMBERS {
            errors.push(SnapshotError::TooManyMembers(self.members.len()));
        }
        let mut names = HashMap::new();
        let mut addresses: HashMap<&str, &str> = HashMap::new();
        for (index, member) in self.members.iter().enumerate() {
            if !is_name(&member.name) {
                errors.push(SnapshotError::BadName { index, name: member.name.clone() });
            }
            if names.insert(member.name.as_str(), index).is_some() {
                errors.push(SnapshotError::DuplicateName(member.name.clone()));
            }
            if !is_address(&member.address) {
                errors.push(SnapshotError::BadAddress {
                    name: member.name.clone(),
                    address: member.address.clone(),
                });
            }
            if let Some(first) = addresses.insert(&member.address, &member.name) {
                errors.push(SnapshotError::DuplicateAddress {
                    address: member.address.clone(),
                    first: first.to_owned(),
                    second: member.name.clone(),
                });
            }
        }
    }

    fn check_voters(&self, errors: &mut Vec<SnapshotError>) {
        check_voters(&self.voters, errors);
        for voter in &self.voters {
            if self.member(voter).is_none_or(|member| member.state != State::Active) {
                errors.push(SnapshotError::BadVoter(voter.clone()));
            }
        }
    }

    /// The uid of the cluster.
    #[must_use]
    pub fn cluster_uid(&self) -> &str {
        &self.cluster_uid
    }

    /// The version.
    #[must_use]
    pub fn version(&self) -> Version {
        self.version
    }

    /// The newest version known to be settled.
    #[must_use]
    pub fn settled(&self) -> Version {
        self.settled
    }

    /// The names of the voters.
    #[must_use]
    pub fn voters(&self) -> &[String] {
        &self.voters
    }

    /// The previous memberships that are still in effect, oldest first.
    #[must_use]
    pub fn previous_memberships(&self) -> &[PreviousMembership] {
        &self.previous_memberships
    }

    /// The voters of earlier versions and of this one.
    #[must_use]
    pub fn voter_history(&self) -> &VoterHistory {
        &self.voter_history
    }

    /// This membership as later snapshots list it among their previous memberships.
    #[must_use]
    pub fn as_previous(&self) -> PreviousMembership {
        PreviousMembership {
            version: self.version,
            voters: self.voters.clone(),
            members: self.members.clone(),
        }
    }

    /// All members.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// The member with this name.
    #[must_use]
    pub fn member(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }
}

/// Validates the voters of a current or previous membership.
fn check_voters(voters: &[String], errors: &mut Vec<SnapshotError>) {
    if voters.len() > MAX_VOTERS {
        return errors.push(SnapshotError::TooManyVoters(voters.len()));
    }
    let duplicates = voters.iter().enumerate().filter(|(index, voter)| voters[..*index].contains(voter));
    errors.extend(duplicates.map(|(_, voter)| SnapshotError::DuplicateVoter(voter.clone())));
}

fn is_name(name: &str) -> bool {
    let allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-' || b == b'.';
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(allowed)
}

fn is_address(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && !host.contains(['/', ' ']) && port.parse::<u16>().is_ok_and(|port| port != 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot_of(members: Vec<Member>) -> Result<Snapshot, Vec<SnapshotError>> {
        Snapshot::new("uid", Version::new(1, 1), Version::PROVISIONAL, Vec::new(), members)
    }

    #[test]
    fn a_valid_membership_is_accepted() {
        let snapshot =
            snapshot_of(vec![Member::active("a", "10.0.0.1:8081"), Member::active("b", "[::1]:8081")]);
        assert_eq!(snapshot.unwrap().members().len(), 2);
    }

    #[test]
    fn earlier_memberships_must_be_in_order_from_the_settled_one_on() {
        let version = |sequence| Version::new(1, sequence);
        let snapshot =
            Snapshot::new("uid", version(5), version(2), Vec::new(), vec![Member::active("a", "h:1")]);
        let snapshot = snapshot.unwrap();
        let previous = |sequence| PreviousMembership {
            version: version(sequence),
            voters: Vec::new(),
            members: Vec::new(),
        };
        let valid = snapshot.clone().with_previous(vec![previous(2), previous(4)]).unwrap();
        assert_eq!(valid.previous_memberships().len(), 2);
        for bad in [
            vec![previous(1)],
            vec![previous(5)],
            vec![previous(3), previous(2)],
            vec![previous(3), previous(3)],
        ] {
            assert!(matches!(
                snapshot.clone().with_previous(bad).unwrap_err()[..],
                [SnapshotError::BadPreviousMembership(_)]
            ));
        }
    }

    #[test]
    fn a_duplicate_voter_is_rejected_in_every_membership() {
        let version = |sequence| Version::new(1, sequence);
        let twice = vec!["a".to_owned(); 2];
        let members = vec![Member::active("a", "h:1")];
        let is_refused = |snapshot: Result<Snapshot, Vec<SnapshotError>>| {
            assert_eq!(snapshot, Err(vec![SnapshotError::DuplicateVoter("a".to_owned())]));
        };
        is_refused(Snapshot::new("uid", version(2), version(1), twice.clone(), members.clone()));
        let valid = Snapshot::new("uid", version(2), version(1), Vec::new(), members).unwrap();
        let previous = PreviousMembership { version: version(1), voters: twice, members: Vec::new() };
        is_refused(valid.with_previous(vec![previous]));
    }

    #[test]
    fn all_violations_are_reported() {
        let mut joining = Member::active("c", "c:1");
        joining.state = State::Joining;
        let members =
            vec![Member::active("A", "x"), Member::active("b", "h:1"), Member::active("b", "h:1"), joining];
        let errors = Snapshot::new("", Version::PROVISIONAL, Version::new(1, 1), vec!["c".into()], members);
        let messages: Vec<String> = errors.unwrap_err().iter().map(ToString::to_string).collect();
        assert_eq!(messages.len(), 8, "{messages:#?}");
        assert!(messages.iter().any(|message| message.contains("cluster uid is empty")));
        assert!(messages.iter().any(|message| message.contains("settled version 1.1 is newer")));
        assert!(messages.iter().any(|message| message.contains("the invalid name \"A\"")));
        assert!(messages.iter().any(|message| message.contains("the invalid address \"x\"")));
        assert!(messages.iter().any(|message| message.contains("member name b is used twice")));
        assert!(messages.iter().any(|message| message.contains("voter c is not an Active member")));
    }
}
