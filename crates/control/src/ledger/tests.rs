//! When the ledger gets a new version, and which one.

use std::collections::HashSet;

use groupcache_ring::State;

use super::*;

mod bounds;
mod stored;

fn member(name: &str) -> Member {
    Member::active(name, format!("{name}:8081"))
}

fn wanted(names: &[&str]) -> WantedLedger {
    WantedLedger {
        cluster_uid: "uid".into(),
        members: names.iter().map(|name| member(name)).collect(),
        nodes: voters::Nodes::default(),
        configuration: Some(configuration(1)),
        settled: Version::PROVISIONAL,
        signer: None,
    }
}

fn configuration(marker: u64) -> cluster::Configuration {
    cluster::Configuration { purge_timeout_ms: marker, ..cluster::Configuration::default() }
}

fn ledger(version: Version, names: &[&str]) -> Ledger {
    let members: Vec<Member> = names.iter().map(|name| member(name)).collect();
    let voters = super::voters::choose(&members, &voters::Nodes::default(), None);
    let snapshot = Snapshot::new("uid", version, Version::PROVISIONAL, voters, members).unwrap();
    Ledger::new(snapshot, configuration(1))
}

fn with_bound(seconds: u64) -> cluster::Configuration {
    cluster::Configuration { staleness_bound_ms: seconds * 1000, ..configuration(1) }
}

impl Ledger {
    fn settled_at(self, settled: Version) -> Self {
        let s = &self.snapshot;
        let snapshot =
            Snapshot::new("uid", s.version(), settled, s.voters().to_vec(), s.members().to_vec()).unwrap();
        Ledger { snapshot, ..self }
    }
}

fn v(epoch: u64, sequence: u64) -> Version {
    Version::new(epoch, sequence)
}

#[test]
fn the_next_version_is_above_all_known_ones() {
    let same = Some(ledger(v(3, 7), &["a", "b"]));
    let table: Vec<(&str, Option<Ledger>, ObservedVersions, Option<Version>)> = vec![
        ("a new cluster", None, ObservedVersions::default(), Some(v(1, 1))),
        (
            "there is no ledger, but the status has a version",
            None,
            ObservedVersions { status: v(4, 2), ..ObservedVersions::default() },
            Some(v(5, 1)),
        ),
        ("nothing changed", same.clone(), ObservedVersions::default(), None),
        (
            "nothing changed since this process wrote",
            same.clone(),
            ObservedVersions { written: Some(v(3, 7)), ..ObservedVersions::default() },
            None,
        ),
        (
            "the status is newer, because the ledger was restored",
            same.clone(),
            ObservedVersions { status: v(3, 9), ..ObservedVersions::default() },
            Some(v(4, 1)),
        ),
        (
            "a node is newer, although this process wrote the ledger",
            same.clone(),
            ObservedVersions { reported: v(9, 1), written: Some(v(3, 7)), ..ObservedVersions::default() },
            Some(v(10, 1)),
        ),
        (
            "a node reports an impossible version",
            same.clone(),
            ObservedVersions { reported: v(u64::MAX, 1), ..ObservedVersions::default() },
            None,
        ),
        (
            "the ledger was deleted after this process wrote it",
            None,
            ObservedVersions { written: Some(v(3, 7)), ..ObservedVersions::default() },
            Some(v(4, 1)),
        ),
        (
            "a change after a new operator has taken over",
            Some(ledger(v(3, 7), &["a"])),
            ObservedVersions::default(),
            Some(v(4, 1)),
        ),
        (
            "a change in the epoch of this process",
            Some(ledger(v(3, 7), &["a"])),
            ObservedVersions { written: Some(v(3, 7)), ..ObservedVersions::default() },
            Some(v(3, 8)),
        ),
    ];
    for (name, ledger, known, expected) in table {
        let next = next(ledger.as_ref(), wanted(&["a", "b"]), known).unwrap();
        assert_eq!(next.map(|ledger| ledger.version()), expected, "{name}");
    }
}

/// Catches: equal limits for reported and for stored versions. The ledger would be written again at every step.
#[test]
fn a_version_above_the_highest_accepted_one_can_be_read_again() {
    let before = ledger(v(3, 7), &["a"]);
    for reported in [MAX_REPORTED, MAX_REPORTED + 1, MAX_COUNT, MAX_COUNT + 1, u64::MAX] {
        let known = ObservedVersions { reported: v(reported, reported), ..ObservedVersions::default() };
        let more = next(Some(&before), wanted(&["a", "b"]), known).unwrap().unwrap();
        let bytes = more.to_wire().encode_to_vec();
        let read = Ledger::from_stored(&bytes, more.membership_since, more.configuration_since, None);
        assert_eq!(read.map(|read| read.version()), Ok(more.version()), "{reported}");
        let after = ObservedVersions { written: Some(more.version()), ..known };
        assert_eq!(next(Some(&more), wanted(&["a", "b"]), after).unwrap(), None, "{reported}");
    }
}

#[test]
fn a_deposed_operator_writes_nothing() {
    let newer = ledger(v(4, 1), &["a"]);
    let refused = next(
        Some(&newer),
        wanted(&["a", "b"]),
        ObservedVersions { written: Some(v(3, 7)), ..ObservedVersions::default() },
    );
    assert!(matches!(refused, Err(LedgerError::Deposed { ours: 3, .. })), "{refused:?}");
}

#[test]
fn the_last_changes_of_members_and_configuration_are_stored_separately() {
    let before = ledger(v(3, 7), &["a", "b"]);
    let known = ObservedVersions { written: Some(v(3, 7)), ..ObservedVersions::default() };
    let more = next(Some(&before), wanted(&["a", "b", "c"]), known).unwrap().unwrap();
    assert_eq!((more.membership_since, more.configuration_since), (v(3, 8), v(3, 7)));
    let other = WantedLedger { configuration: Some(configuration(2)), ..wanted(&["a", "b"]) };
    let other = next(Some(&before), other, known).unwrap().unwrap();
    assert_eq!((other.membership_since, other.configuration_since), (v(3, 7), v(3, 8)));
}

#[test]
fn an_invalid_spec_does_not_change_the_configuration() {
    let before = ledger(v(3, 7), &["a"]);
    let invalid = WantedLedger { configuration: None, ..wanted(&["a", "b"]) };
    let after = next(Some(&before), invalid, ObservedVersions::default()).unwrap().unwrap();
    assert_eq!(after.configuration, before.configuration);
    assert_eq!(after.configuration_since, v(3, 7));
}

/// The only operator that writes a ledger.
struct Writer(Ledger);

impl Writer {
    fn settled(names: &[&str]) -> Self {
        Writer(ledger(v(3, 7), names).settled_at(v(3, 7)))
    }

    /// Writes the ledger if it changes; returns whether it did.
    fn write(&mut self, wanted: WantedLedger) -> bool {
        let known = ObservedVersions { written: Some(self.0.version()), ..ObservedVersions::default() };
        let next = next(Some(&self.0), wanted, known).unwrap();
        let has_changed = next.is_some();
        self.0 = next.unwrap_or_else(|| self.0.clone());
        has_changed
    }

    fn write_members(&mut self, names: &[&str]) -> bool {
        self.write(wanted(names))
    }

    /// The previous memberships: their first versions and members.
    fn previous_memberships(&self) -> Vec<String> {
        let text = |previous: &PreviousMembership| {
            let names: Vec<&str> = previous.members.iter().map(|member| member.name.as_str()).collect();
            format!("{} {}", previous.version, names.join(""))
        };
        self.0.snapshot.previous_memberships().iter().map(text).collect()
    }
}

#[test]
fn a_snapshot_has_all_previous_memberships_since_the_settled_one() {
    let mut writer = Writer::settled(&["a"]);
    assert!(writer.write_members(&["a", "b"]));
    assert_eq!(writer.previous_memberships(), ["3.7 a"]);
    assert!(writer.write_members(&["a", "b", "c"]));
    assert_eq!(writer.previous_memberships(), ["3.7 a", "3.8 ab"]);
    assert_eq!(writer.0.snapshot.previous_memberships()[1].voters, ["a"], "with its voters");

    assert!(
        writer.write(WantedLedger { settled: v(3, 8), ..wanted(&["a", "b", "c"]) }),
        "memberships before the settled one are dropped"
    );
    assert_eq!((writer.0.version(), writer.0.snapshot.settled()), (v(3, 10), v(3, 8)));
    assert_eq!(writer.previous_memberships(), ["3.8 ab"]);
    assert!(
        writer.write(WantedLedger { settled: v(3, 9), ..wanted(&["a", "b", "c", "d"]) }),
        "with new members"
    );
    assert_eq!(writer.previous_memberships(), ["3.9 abc"]);
}

#[test]
fn versions_with_the_same_quorums_are_one_membership() {
    let mut writer = Writer::settled(&["a"]);
    writer.write_members(&["a", "b"]);
    let mut moved = wanted(&["a", "b"]);
    (moved.members[0].boot, moved.members[0].address) = (9, "elsewhere:1".into());
    assert!(writer.write(moved.clone()));
    assert!(writer.write(WantedLedger { configuration: Some(configuration(2)), ..moved }));
    assert_eq!((writer.0.version(), writer.0.membership_since), (v(3, 10), v(3, 8)));
    assert_eq!(writer.previous_memberships(), ["3.7 a"]);
    writer.write_members(&["b"]);
    assert_eq!(
        writer.previous_memberships(),
        ["3.7 a", "3.8 ab"],
        "with the first version that had the same quorums"
    );
    assert_eq!(
        writer.0.snapshot.previous_memberships()[1].members[0].address,
        "elsewhere:1",
        "with the last address"
    );
}

#[test]
fn a_new_pod_with_an_old_name_starts_a_new_membership() {
    let mut writer = Writer::settled(&["a", "b"]);
    let mut replaced = wanted(&["a", "b"]);
    replaced.members[1].pod_uid = "new".into();
    writer.write(replaced);
    assert_eq!(writer.previous_memberships(), ["3.7 ab"]);
}

#[test]
fn memberships_without_caching_members_are_left_out() {
    let joining = |mut wanted: WantedLedger| {
        wanted.members.iter_mut().for_each(|member| member.state = State::Joining);
        wanted
    };
    let mut writer = Writer::settled(&["a"]);
    writer.write(joining(wanted(&["b"])));
    assert_eq!(writer.previous_memberships(), ["3.7 a"]);
    writer.write_members(&["b"]);
    assert_eq!(writer.previous_memberships(), ["3.7 a"], "no member could cache in 3.8");
    let mut leaving = wanted(&["b"]);
    leaving.members[0].state = State::Draining;
    writer.write(leaving);
    writer.write_members(&[]);
    assert_eq!(
        writer.previous_memberships(),
        ["3.7 a", "3.9 b", "3.10 b"],
        "a draining member keeps its entries"
    );
}

#[test]
fn a_settled_version_is_published_once() {
    let mut writer = Writer::settled(&["a"]);
    writer.write_members(&["a", "b"]);
    let settled = || WantedLedger { settled: v(3, 8), ..wanted(&["a", "b"]) };
    assert!(writer.write(settled()));
    assert_eq!((writer.0.version(), writer.0.snapshot.settled()), (v(3, 9), v(3, 8)));
    assert!(writer.previous_memberships().is_empty());
    assert!(!writer.write(settled()), "otherwise every version would cause another one");
    let settlement = settle::SettlementTracker::default().update(&settle::SettleInput {
        now: tokio::time::Instant::now(),
        ledger: &writer.0,
        reports: &Default::default(),
        alive: &HashSet::from([String::new()]),
    });
    assert_eq!(settlement, settle::Settlement { settled: v(3, 8), waits: None }, "3.9 need not settle");
}

#[test]
fn with_the_most_previous_memberships_the_members_do_not_change() {
    let mut writer = Writer::settled(&["a"]);
    for n in 0..MAX_PREVIOUS_MEMBERSHIPS {
        assert!(!writer.0.has_max_previous(), "{n}");
        writer.write_members(&[if n % 2 == 0 { "b" } else { "c" }]);
    }
    assert!(writer.0.has_max_previous());
    let version = writer.0.version();
    let members = writer.0.snapshot.members().to_vec();
    assert!(!writer.write_members(&["d"]), "the members do not change");
    assert!(
        writer.write(WantedLedger { configuration: Some(configuration(2)), ..wanted(&["d"]) }),
        "the configuration may change"
    );
    assert_eq!(writer.0.version(), version.next());
    assert_eq!(writer.0.snapshot.members(), members);
    let shorter = WantedLedger { configuration: Some(with_bound(1)), ..wanted(&["d"]) };
    assert!(!writer.write(shorter), "a shorter bound needs a new membership");

    assert!(writer.write(WantedLedger { settled: v(3, 8), ..wanted(&["d"]) }), "a membership has settled");
    assert_eq!(writer.0.snapshot.members()[0].name, "d");
    assert_eq!(writer.previous_memberships().len(), MAX_PREVIOUS_MEMBERSHIPS);
}

#[test]
fn a_pod_that_is_joining_since_the_settled_membership_may_own_keys() {
    let join = |names: &[&str], joining: &[&str]| {
        let mut wanted = wanted(names);
        for member in &mut wanted.members {
            member.pod_uid = member.name.clone();
            if joining.contains(&member.name.as_str()) {
                member.state = State::Joining;
            }
        }
        wanted
    };
    let known_joining = |writer: &Writer, settled| {
        let mut uids: Vec<String> = chain::known_joining(&writer.0, settled).into_iter().collect();
        uids.sort();
        uids
    };
    let mut writer = Writer::settled(&["a"]);
    writer.write(join(&["a", "b"], &["b"]));
    assert!(known_joining(&writer, v(3, 7)).is_empty(), "the membership with b has not settled");
    assert_eq!(known_joining(&writer, v(3, 8)), ["b"]);
    writer.write(join(&["a", "b", "c"], &["b", "c"]));
    assert_eq!(known_joining(&writer, v(3, 8)), ["b"], "c joined later");
    assert_eq!(known_joining(&writer, v(3, 9)), ["b", "c"]);

    let mut again = join(&["a", "b", "c"], &["b", "c"]);
    again.members[1].pod_uid = "another b".into();
    writer.write(again);
    assert!(known_joining(&writer, v(3, 8)).is_empty(), "this is another b");
    assert_eq!(known_joining(&writer, v(3, 9)), ["c"]);
    writer.write(join(&["a", "b", "c"], &["b"]));
    writer.write(join(&["a", "b", "c"], &["b", "c"]));
    assert!(known_joining(&writer, v(3, 10)).is_empty(), "c was Active meanwhile");
}

#[test]
fn the_first_version_of_a_new_cluster_is_settled_immediately() {
    let first = next(None, wanted(&["a"]), ObservedVersions::default()).unwrap().unwrap();
    assert_eq!((first.version(), first.snapshot.settled()), (v(1, 1), v(1, 1)));
    let known = ObservedVersions { reported: v(7, 1), ..ObservedVersions::default() };
    let lost = next(None, wanted(&["a"]), known).unwrap().unwrap();
    assert_eq!((lost.version(), lost.snapshot.settled()), (v(8, 1), Version::PROVISIONAL));
}

#[test]
fn the_settled_version_never_decreases_and_is_never_above_the_ledger() {
    let known = ObservedVersions { written: Some(v(3, 7)), ..ObservedVersions::default() };
    let before = ledger(v(3, 7), &["a"]).settled_at(v(3, 5));
    let backwards = WantedLedger { settled: v(3, 1), ..wanted(&["a", "b"]) };
    assert_eq!(next(Some(&before), backwards, known).unwrap().unwrap().snapshot.settled(), v(3, 5));
    let ahead = WantedLedger { settled: v(9, 9), ..wanted(&["a", "b"]) };
    assert_eq!(next(Some(&before), ahead, known).unwrap().unwrap().snapshot.settled(), v(3, 7));
}

/// Catches: a new signer that leaves the old signature on the nodes; a missing signer that removes the signature.
#[test]
fn a_new_signer_causes_a_new_version_and_a_missing_one_does_not() {
    let seal = Some(Seal { signer: "old".into(), signature: vec![1] });
    let signed = Ledger { seal, ..ledger(v(3, 7), &["a"]) };
    let known = ObservedVersions { written: Some(v(3, 7)), ..ObservedVersions::default() };
    let version = |ledger: &Ledger, signer: Option<&str>| {
        let wanted = WantedLedger { signer: signer.map(str::to_owned), ..wanted(&["a"]) };
        next(Some(ledger), wanted, known).unwrap().map(|ledger| ledger.version())
    };
    assert_eq!((version(&signed, Some("old")), version(&signed, None)), (None, None));
    assert_eq!(version(&signed, Some("new")), Some(v(3, 8)));
    assert_eq!(version(&Ledger { seal: None, ..signed }, Some("old")), Some(v(3, 8)));
}

#[test]
fn the_ledger_of_a_deleted_cluster_with_the_same_name_is_ignored() {
    let other = WantedLedger { cluster_uid: "other".into(), ..wanted(&["a"]) };
    let first = next(Some(&ledger(v(3, 7), &["a"])), other, ObservedVersions::default()).unwrap().unwrap();
    assert_eq!(first.snapshot.cluster_uid(), "other");
    assert_eq!(first.version(), v(1, 1));
}

#[test]
fn impossible_versions_from_nodes_and_the_status_are_ignored() {
    for impossible in [v(1 << 63, 1), v(7, u64::MAX)] {
        let known = ObservedVersions { status: v(2, 1), reported: impossible, ..ObservedVersions::default() };
        assert_eq!(known.highest(), v(2, 1));
        assert_eq!(
            ObservedVersions { status: impossible, ..ObservedVersions::default() }.highest(),
            Version::PROVISIONAL
        );
    }
}
