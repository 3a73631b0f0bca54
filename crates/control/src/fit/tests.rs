//! Tests the estimate for each kind of group, and for reports that allow none.

use serde_json::{Value, json};

use super::*;
use crate::examples::V;
use crate::report::Applied;

/// Checks a group with these fields on nodes in these zones, each with this many of 100 bytes used.
fn fit(fields: &Value, zones: &str, bytes: u64, departure: Departure<'_>, change: fn(&mut Report)) -> Fit {
    let mut group = json!({"name": "locks", "loader": "None", "maxBytes": 100, "eviction": "Forbidden"});
    group.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    let state = KeyValueGroup {
        name: "locks".into(),
        redundancy: Redundancy::Complete.into(),
        usage: Some(GroupUsage { bytes, max_bytes: 100, ..GroupUsage::default() }),
        ..KeyValueGroup::default()
    };
    let applied = Some(Applied { version: V, ring_hash: 1, boot: 1 });
    let mut report = Report { applied, key_value_groups: vec![state], ..Report::default() };
    change(&mut report);
    let member = |(at, zone): (usize, char)| Member {
        pod_uid: at.to_string(),
        zone: zone.to_string(),
        ..Member::active(format!("c-{at}"), "")
    };
    let members: Vec<Member> = zones.chars().enumerate().map(member).collect();
    let reports = members.iter().map(|member| (member.pod_uid.clone(), report.clone())).collect();
    check(&[serde_json::from_value(group).unwrap()], &members, &reports, departure)
}

#[test]
fn each_kind_of_group_fits_up_to_its_own_usage() {
    let replace = Departure::Replacement("c-0");
    for (fields, zones, departure, most) in [
        (json!({}), "aaa", replace, 60),
        (json!({}), "a", replace, 0),
        (json!({}), "aaaaaa", Departure::ScaleDown(2), 30),
        (json!({"maxBytes": 50}), "aaa", replace, 30),
        (json!({"copies": 2}), "abc", replace, 60),
        (json!({"copies": 2}), "aa", Departure::ScaleDown(1), 90),
        // Nodes that are alone in their zone get more backups, unless one zone has most of the nodes.
        (json!({"copies": 2}), "aabcd", Departure::ScaleDown(4), 62),
        (json!({"copies": 2}), "aaabc", Departure::ScaleDown(4), 72),
        (json!({"mode": "Replicated"}), "aaa", replace, 100),
    ] {
        assert_eq!(fit(&fields, zones, most, departure, |_| ()), Fit::Fits, "{fields} in {zones}");
        let fuller = fit(&fields, zones, most + 1, departure, |_| ());
        assert!(matches!(fuller, Fit::TooFull(_)), "{fields} in {zones}");
    }
}

#[test]
fn the_limit_of_keys_counts_too() {
    let with_keys = |report: &mut Report| {
        report.key_value_groups[0].usage =
            Some(GroupUsage { bytes: 1, max_bytes: 100, keys: 8, max_keys: 10 });
    };
    let reason = "group locks forbids eviction, and would fill a node to 120% of maxKeys (at most 90%)";
    assert_eq!(fit(&json!({}), "aaa", 1, Departure::ScaleDown(2), with_keys), Fit::TooFull(reason.into()));
}

#[test]
fn a_full_group_is_reported_only_if_blocking_is_known_to_save_entries() {
    let full = |staying, change| fit(&json!({}), "aaa", 100, Departure::ScaleDown(staying), change);
    assert_eq!(full(3, |_| ()), Fit::Fits, "the excess pods never joined");
    assert_eq!(full(2, |report| report.applied = None), Fit::Unknown);
    assert_eq!(full(2, |report| report.taking_over = true), Fit::Unknown);
}
