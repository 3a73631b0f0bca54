//! Ledgers that were restored from an older copy, and the newer memberships of the nodes.

use std::collections::HashSet;

use groupcache_proto::cluster::Configuration;
use groupcache_ring::{Member, PreviousMembership, Snapshot, Version};

use super::*;
use crate::ledger::settle::{SettleInput, SettlementTracker};
use crate::ledger::{ObservedVersions, WantedLedger, empty_configuration, next, voters};
use crate::report::{Applied, Report};

fn v(epoch: u64, sequence: u64) -> Version {
    Version::new(epoch, sequence)
}

fn members(names: &str) -> Vec<Member> {
    let member = |name: char| {
        let name = name.to_string();
        Member { pod_uid: name.clone(), ..Member::active(&name, format!("{name}:1")) }
    };
    names.chars().map(member).collect()
}

/// A ledger that has settled at 3.5. All members are voters.
fn in_force(
    cluster_uid: &str,
    version: Version,
    names: &str,
    previous_memberships: Vec<PreviousMembership>,
) -> Ledger {
    let voters = members(names).into_iter().map(|member| member.name).collect();
    let snapshot = Snapshot::new(cluster_uid, version, v(3, 5), voters, members(names))
        .and_then(|snapshot| snapshot.with_previous(previous_memberships))
        .expect("a sound snapshot");
    Ledger::new(snapshot, Configuration { purge_timeout_ms: 7, ..empty_configuration() })
}

fn wanted(names: &str) -> WantedLedger {
    WantedLedger {
        cluster_uid: "uid".into(),
        members: members(names),
        nodes: voters::Nodes::default(),
        configuration: None,
        settled: Version::PROVISIONAL,
        signer: None,
    }
}

/// Catches: an operator that uses only the ledger. A membership could then settle that three of five nodes do not know.
#[tokio::test(start_paused = true)]
async fn a_lost_membership_stays_in_effect_until_a_majority_of_its_voters_has_adopted_a_newer_one() {
    let ledger = in_force("uid", v(3, 7), "abc", Vec::new());
    let before = PreviousMembership {
        version: v(3, 12),
        ..in_force("uid", v(3, 12), "abcd", Vec::new()).snapshot.as_previous()
    };
    let node = in_force("uid", v(3, 20), "abcde", vec![before]);
    let found = recovered(Some(&ledger), "uid", [&ledger.to_wire(), &node.to_wire()]).expect("newer");
    assert_eq!(found.snapshot, node.snapshot);

    let known = ObservedVersions { reported: v(3, 20), recovered: true, ..ObservedVersions::default() };
    let next = next(Some(&found), wanted("ab"), known).unwrap().expect("a version");
    assert_eq!(next.version(), v(4, 1));
    let named: Vec<Version> =
        next.snapshot.previous_memberships().iter().map(|previous| previous.version).collect();
    assert_eq!(named, [v(3, 12), v(3, 20)]);
    assert_eq!(next.configuration, node.configuration, "an invalid spec does not change the configuration");

    let mut settling = SettlementTracker::default();
    let alive: HashSet<String> = members("abcde").into_iter().map(|member| member.pod_uid).collect();
    let mut settled = |adopted: &str, after: u64| {
        let applied = Some(Applied { version: next.version(), ring_hash: 1, boot: 1 });
        let report = |uid: char| (uid.to_string(), Report { applied, ..Report::default() });
        let reports = adopted.chars().map(report).collect();
        let now = tokio::time::Instant::now();
        let now = now + std::time::Duration::from_secs(after);
        settling.update(&SettleInput { now, ledger: &next, reports: &reports, alive: &alive }).settled
    };
    assert_eq!([settled("ab", 0), settled("ab", 60)], [v(3, 5); 2], "c, d and e may still serve each other");
    assert_eq!([settled("abc", 60), settled("abc", 120)], [v(3, 5), v(4, 1)]);
}

#[test]
fn a_recovered_membership_is_written_even_if_nothing_else_changes() {
    let node = in_force("uid", v(3, 20), "abc", Vec::new());
    let found = recovered(None, "uid", [&node.to_wire()]).expect("it was lost");
    let known = ObservedVersions { reported: v(3, 20), ..ObservedVersions::default() };
    let same = next(Some(&found), wanted("abc"), known).unwrap();
    assert_eq!(same, None, "the ledger has it already");
    let next =
        next(Some(&found), wanted("abc"), ObservedVersions { recovered: true, ..known }).unwrap().unwrap();
    assert_eq!(
        (next.version(), next.snapshot.previous_memberships().len()),
        (v(4, 1), 0),
        "it has the same quorums as the recovered one"
    );
}

#[test]
fn older_invalid_and_foreign_snapshots_are_ignored() {
    let ledger = in_force("uid", v(3, 7), "abc", Vec::new());
    let faulty = SignedSnapshot { snapshot: vec![0xFF; 9].into(), ..SignedSnapshot::default() };
    let others = [
        ledger.to_wire(),
        in_force("uid", v(3, 6), "a", Vec::new()).to_wire(),
        in_force("another", v(9, 1), "a", Vec::new()).to_wire(),
        in_force("uid", v(u64::MAX / 4, 1), "a", Vec::new()).to_wire(),
        faulty,
    ];
    assert_eq!(recovered(Some(&ledger), "uid", &others), None);
}
