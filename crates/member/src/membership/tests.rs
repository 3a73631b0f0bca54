//! Snapshots offered to a node: newer, older, equal, foreign and invalid.

use groupcache_proto::cluster::{Configuration, Group};
use groupcache_ring::Member;

use super::*;

fn membership() -> (Membership, Arc<Mutex<Vec<Version>>>) {
    let installed = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&installed);
    let install = Box::new(move |_: ValidConfiguration, view: Arc<View>| log.lock().push(view.version()));
    (Membership::new(ThisProcess::new("a", ""), 1 << 30, SnapshotMetrics::default(), install), installed)
}

fn content(uid: &str, version: Version, names: &[&str]) -> cluster::Snapshot {
    let members = names.iter().map(|name| Member::active(*name, format!("{name}:8081"))).collect();
    let snapshot =
        Snapshot::new(uid, version, Version::PROVISIONAL, Vec::new(), members).expect("a valid membership");
    convert::snapshot_to_wire(&snapshot, Configuration::default())
}

fn signed(uid: &str, version: Version, names: &[&str]) -> SignedSnapshot {
    convert::unsigned(&content(uid, version, names))
}

#[test]
fn newer_wins_and_older_is_ignored() {
    let (membership, installed) = membership();
    assert_eq!(membership.version(), Version::PROVISIONAL);
    assert_eq!(membership.offer(signed("u", Version::new(1, 2), &["a"])), Outcome::Adopted);
    assert_eq!(membership.offer(signed("u", Version::new(1, 1), &["a", "b"])), Outcome::Older);
    assert_eq!(membership.offer(signed("u", Version::new(1, 2), &["a"])), Outcome::Unchanged);
    assert_eq!(membership.offer(signed("u", Version::new(2, 1), &["a", "b"])), Outcome::Adopted);
    assert_eq!(membership.version(), Version::new(2, 1));
    assert_eq!(*installed.lock(), vec![Version::new(1, 2), Version::new(2, 1)]);
}

#[test]
fn another_content_or_cluster_is_rejected() {
    let (membership, installed) = membership();
    membership.offer(signed("u", Version::new(1, 2), &["a"]));
    let Outcome::Refused(faults) = membership.offer(signed("u", Version::new(1, 2), &["a", "b"])) else {
        panic!("an equal version with another content was not refused");
    };
    assert!(faults[0].contains("different content"), "{faults:?}");
    let Outcome::Refused(faults) = membership.offer(signed("v", Version::new(9, 9), &["a"])) else {
        panic!("another cluster's snapshot was not refused");
    };
    assert!(faults[0].contains("the cluster \"v\""), "{faults:?}");
    assert_eq!(membership.version(), Version::new(1, 2));
    assert_eq!(installed.lock().len(), 1);
}

#[test]
fn an_operator_of_the_first_release_may_push_the_same_version_again() {
    let (membership, installed) = membership();
    let mut snapshot = content("u", Version::new(1, 1), &["a"]);
    let settings = r#"{"groups": [], "loaders": []}"#.to_owned();
    snapshot.configuration = Some(Configuration { settings, purge_timeout_ms: 500, ..Default::default() });
    assert_eq!(membership.offer(convert::unsigned(&snapshot)), Outcome::Adopted);
    snapshot.configuration = Some(Configuration { purge_timeout_ms: 500, ..Default::default() });
    assert_eq!(membership.offer(convert::unsigned(&snapshot)), Outcome::Unchanged);
    snapshot.configuration = Some(Configuration { purge_timeout_ms: 400, ..Default::default() });
    assert!(matches!(membership.offer(convert::unsigned(&snapshot)), Outcome::Refused(_)), "other content");
    assert_eq!(installed.lock().len(), 1);
}

#[test]
fn every_error_of_members_and_configuration_is_reported() {
    let (membership, installed) = membership();
    let mut invalid = content("u", Version::new(1, 1), &["a", "b"]);
    invalid.members[1].name = "a".into();
    invalid.members[0].address = "nowhere".into();
    let group = Group { name: "g".into(), loader: "nobody".into(), ..Default::default() };
    invalid.configuration = Some(Configuration { groups: vec![group], ..Default::default() });
    let Outcome::Refused(faults) = membership.offer(convert::unsigned(&invalid)) else {
        panic!("an invalid snapshot was not refused");
    };
    for expected in ["a is used twice", "nowhere", "maxBytes is 0", "loaderName is nobody"] {
        assert!(faults.iter().any(|fault| fault.contains(expected)), "{expected} is missing in {faults:#?}");
    }
    let garbage = SignedSnapshot { snapshot: vec![0xFF; 9].into(), ..Default::default() };
    assert!(matches!(membership.offer(garbage), Outcome::Refused(_)));
    assert!(installed.lock().is_empty() && membership.in_force().is_none());
}

/// Catches: a node that follows a leader and still adopts memberships of an earlier one.
#[test]
fn a_node_that_follows_a_leader_adopts_nothing_of_an_earlier_epoch() {
    let (membership, _) = membership();
    membership.offer(signed("u", Version::new(3, 1), &["a"]));
    membership.follow(5);
    assert_eq!(membership.offer(signed("u", Version::new(4, 9), &["a", "b"])), Outcome::Older);
    membership.follow(4);
    assert_eq!(membership.offer(signed("u", Version::new(4, 9), &["a", "b"])), Outcome::Older);
    assert_eq!(membership.offer(signed("u", Version::new(5, 1), &["a", "b"])), Outcome::Adopted);
}

#[test]
fn a_node_that_has_left_its_ring_joins_one_with_a_higher_version() {
    let (membership, _) = membership();
    membership.offer(signed("u", Version::new(3, 1), &["a"]));
    membership.leave();
    assert!(membership.ring().is_none() && membership.in_force().is_some());
    assert_eq!(membership.offer(signed("v", Version::new(2, 1), &["a"])), Outcome::Older);
    assert_eq!(membership.offer(signed("v", Version::new(4, 1), &["a"])), Outcome::Adopted);
    assert!(membership.ring().is_some());
    assert!(matches!(membership.offer(signed("u", Version::new(5, 1), &["a"])), Outcome::Refused(_)));
}

/// Catches: a node that leaves its ring for a snapshot that it cannot adopt, while the ring still needs it.
#[test]
fn a_node_moves_to_another_ring_only_if_it_adopts_the_snapshot() {
    let (membership, _) = membership();
    membership.offer(signed("u", Version::new(3, 1), &["a"]));
    assert_eq!(membership.offer_of_any_ring(signed("v", Version::new(2, 1), &["a"])), Outcome::Older);
    assert!(membership.ring().is_some());
    assert!(matches!(membership.offer(signed("v", Version::new(4, 1), &["a"])), Outcome::Refused(_)));
    assert_eq!(membership.offer_of_any_ring(signed("v", Version::new(4, 1), &["a"])), Outcome::Adopted);
}
