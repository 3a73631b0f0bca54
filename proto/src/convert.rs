//! Converts memberships between the wire format and the ring's types, and validates them.

use groupcache_ring::voter_history::{VoterHistory, VoterSet};
use groupcache_ring::{Member, PreviousMembership, Snapshot, SnapshotError, State, Version};
use prost::Message;
use thiserror::Error;

use crate::cluster;

/// Why a membership from the wire is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConversionError {
    /// The bytes are not a snapshot message.
    #[error("the snapshot cannot be decoded: {0}")]
    Decode(String),
    /// A member has a state that this release does not know.
    #[error("the member {name} has the unknown state {state}")]
    UnknownState {
        /// The member.
        name: String,
        /// The number on the wire.
        state: i32,
    },
    /// The membership breaks a rule of the ring.
    #[error(transparent)]
    SnapshotError(#[from] SnapshotError),
}

/// Reads a version. A missing one becomes the provisional version.
#[must_use]
pub fn version(wire: Option<&cluster::Version>) -> Version {
    wire.map_or(Version::PROVISIONAL, |v| Version::new(v.epoch, v.sequence))
}

/// A version for the wire.
#[must_use]
pub fn version_to_wire(version: Version) -> cluster::Version {
    cluster::Version { epoch: version.epoch, sequence: version.sequence }
}

/// Decodes the snapshot in a signed message. The signature is not checked here.
///
/// # Errors
/// [`ConversionError::Decode`] if the bytes are not a snapshot.
pub fn open(signed: &cluster::SignedSnapshot) -> Result<cluster::Snapshot, ConversionError> {
    cluster::Snapshot::decode(signed.snapshot.clone()).map_err(|e| ConversionError::Decode(e.to_string()))
}

/// Reads and validates the membership in a snapshot message.
///
/// # Errors
/// Returns all validation errors.
pub fn membership(wire: &cluster::Snapshot) -> Result<Snapshot, Vec<ConversionError>> {
    let mut errors = Vec::new();
    let members = members(&wire.members, &mut errors);
    let previous_memberships = wire.previous_memberships.iter().map(|previous| PreviousMembership {
        version: version(previous.version.as_ref()),
        voters: previous.voters.clone(),
        members: self::members(&previous.members, &mut errors),
    });
    let previous_memberships = previous_memberships.collect();
    let snapshot = Snapshot::new(
        &wire.cluster_uid,
        version(wire.version.as_ref()),
        version(wire.settled.as_ref()),
        wire.voters.clone(),
        members,
    );
    match snapshot.and_then(|snapshot| snapshot.with_previous(previous_memberships)) {
        Ok(snapshot) if errors.is_empty() => Ok(snapshot.with_voter_history(voter_history(wire))),
        Ok(_) => Err(errors),
        Err(more) => {
            errors.extend(more.into_iter().map(ConversionError::from));
            Err(errors)
        }
    }
}

fn voter_history(wire: &cluster::Snapshot) -> VoterHistory {
    let sets = wire.voter_history.iter();
    let sets = sets.map(|set| VoterSet { since: version(set.since.as_ref()), voters: set.voters.clone() });
    VoterHistory::new(sets.collect())
}

fn voter_set_to_wire(set: &VoterSet) -> cluster::VoterSet {
    cluster::VoterSet { since: Some(version_to_wire(set.since)), voters: set.voters.clone() }
}

fn members(wire: &[cluster::Member], errors: &mut Vec<ConversionError>) -> Vec<Member> {
    let member = |member: &cluster::Member| {
        let state = state(member.state).unwrap_or_else(|| {
            errors.push(ConversionError::UnknownState { name: member.name.clone(), state: member.state });
            State::Joining
        });
        Member {
            name: member.name.clone(),
            pod_uid: member.pod_uid.clone(),
            boot: member.boot,
            address: member.address.clone(),
            zone: member.zone.clone(),
            state,
        }
    };
    wire.iter().map(member).collect()
}

/// The snapshot message of a membership and a configuration.
#[must_use]
pub fn snapshot_to_wire(snapshot: &Snapshot, configuration: cluster::Configuration) -> cluster::Snapshot {
    cluster::Snapshot {
        cluster_uid: snapshot.cluster_uid().to_owned(),
        version: Some(version_to_wire(snapshot.version())),
        settled: Some(version_to_wire(snapshot.settled())),
        voters: snapshot.voters().to_vec(),
        members: snapshot.members().iter().map(member_to_wire).collect(),
        configuration: Some(configuration),
        previous_memberships: snapshot.previous_memberships().iter().map(previous_to_wire).collect(),
        voter_history: snapshot.voter_history().sets().iter().map(voter_set_to_wire).collect(),
    }
}

/// Encodes a snapshot message without a signature.
#[must_use]
pub fn unsigned(snapshot: &cluster::Snapshot) -> cluster::SignedSnapshot {
    cluster::SignedSnapshot { snapshot: snapshot.encode_to_vec().into(), ..Default::default() }
}

/// Reads the state of a member; `None` if this release does not know it.
#[must_use]
pub fn state(wire: i32) -> Option<State> {
    match cluster::MemberState::try_from(wire).ok()? {
        cluster::MemberState::Unspecified => None,
        cluster::MemberState::Joining => Some(State::Joining),
        cluster::MemberState::Active => Some(State::Active),
        cluster::MemberState::Draining => Some(State::Draining),
    }
}

/// The state of a member for the wire.
#[must_use]
pub fn state_to_wire(state: State) -> cluster::MemberState {
    match state {
        State::Joining => cluster::MemberState::Joining,
        State::Active => cluster::MemberState::Active,
        State::Draining => cluster::MemberState::Draining,
    }
}

fn previous_to_wire(previous: &PreviousMembership) -> cluster::PreviousMembership {
    cluster::PreviousMembership {
        version: Some(version_to_wire(previous.version)),
        voters: previous.voters.clone(),
        members: previous.members.iter().map(member_to_wire).collect(),
    }
}

fn member_to_wire(member: &Member) -> cluster::Member {
    cluster::Member {
        name: member.name.clone(),
        pod_uid: member.pod_uid.clone(),
        boot: member.boot,
        address: member.address.clone(),
        zone: member.zone.clone(),
        state: state_to_wire(member.state).into(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sample() -> Snapshot {
        let members = vec![Member::active("a", "a:1"), Member { boot: 7, ..Member::active("b", "b:1") }];
        let version = Version::new(2, 1);
        let previous = PreviousMembership { version, voters: vec!["b".into()], members: members.clone() };
        Snapshot::new("uid", Version::new(2, 3), version, vec!["a".into()], members)
            .and_then(|snapshot| snapshot.with_previous(vec![previous]))
            .expect("a valid membership")
    }

    #[test]
    fn a_membership_survives_the_wire() {
        let wire = snapshot_to_wire(&sample(), cluster::Configuration::default());
        let opened = open(&unsigned(&wire)).expect("it decodes");
        assert_eq!(membership(&opened).expect("it is valid"), sample());
    }

    #[test]
    fn an_unknown_state_is_reported_together_with_other_errors() {
        let mut wire = snapshot_to_wire(&sample(), cluster::Configuration::default());
        wire.members[0].state = 9;
        wire.cluster_uid.clear();
        let errors: Vec<_> =
            membership(&wire).expect_err("it is invalid").iter().map(ToString::to_string).collect();
        assert!(errors.iter().any(|s| s.contains("member a has the unknown state 9")), "{errors:?}");
        assert!(errors.iter().any(|s| s.contains("cluster uid is empty")), "{errors:?}");
    }

    #[test]
    fn garbage_is_rejected() {
        let garbage = cluster::SignedSnapshot { snapshot: vec![0xFF; 40].into(), ..Default::default() };
        assert!(matches!(open(&garbage), Err(ConversionError::Decode(_))));
    }

    fn any_member() -> impl Strategy<Value = Member> {
        let state = prop::sample::select(vec![State::Joining, State::Active, State::Draining]);
        (any::<u64>(), "[a-z]{0,3}", "[a-z]{0,3}", state).prop_map(|(boot, pod_uid, zone, state)| Member {
            boot,
            pod_uid,
            zone,
            state,
            ..Member::active("", "")
        })
    }

    /// Members with different names and addresses, of which the first is Active.
    fn any_members() -> impl Strategy<Value = Vec<Member>> {
        prop::collection::vec(any_member(), 1..9).prop_map(|mut members| {
            members[0].state = State::Active;
            for (at, member) in members.iter_mut().enumerate() {
                (member.name, member.address) = (format!("n{at}"), format!("n{at}:8081"));
            }
            members
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_chain_of_memberships_survives_the_wire(
            members in any_members(), steps in prop::collection::vec((1..9u64, any_members()), 0..17), settled in 1..9u64
        ) {
            let mut sequence = settled;
            let mut previous_memberships = Vec::new();
            for (step, members) in steps {
                // Omitted memberships make gaps. The first one may be the settled one itself.
                let voters = vec![members[0].name.clone()];
                previous_memberships.push(PreviousMembership { version: Version::new(3, sequence), voters, members });
                sequence += step;
            }
            let version = Version::new(3, sequence);
            let settled = Version::new(3, settled);
            let chain = Snapshot::new("u", version, settled, vec!["n0".into()], members)
                .and_then(|snapshot| snapshot.with_previous(previous_memberships));
            let chain = chain.expect("a chain in order, of at most 16");
            let wire = open(&unsigned(&snapshot_to_wire(&chain, cluster::Configuration::default())));
            prop_assert_eq!(membership(&wire.expect("it decodes")), Ok(chain));
        }
    }
}
